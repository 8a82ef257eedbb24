"""Diagnoses SQL outages that have no failed server: first the layer, and then the cause."""
