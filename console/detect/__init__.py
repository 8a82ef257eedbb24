"""Detectors, one per vantage point and concern, and their fusion into incidents. They see observations alone."""

from .detection import Detection, reduce_to_data_plane

__all__ = ["Detection", "reduce_to_data_plane"]
