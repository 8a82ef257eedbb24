"""Measures a model on recordings of real clusters, with the requests that a live session would have sent."""
