"""Reads from each region and requests timestamps, as a client would."""
