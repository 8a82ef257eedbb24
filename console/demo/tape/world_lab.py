"""Keeps the released import path of `WorldLab`."""

from console.session.simulation.world_lab import WorldLab

__all__ = ["WorldLab"]
