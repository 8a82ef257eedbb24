"""Guided demo scripts and their runner."""

lazy from .chaos_demo import ChaosDemo

__all__ = ["ChaosDemo"]
