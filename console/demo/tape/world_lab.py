"""Keeps the released import path of `WorldLab`."""

from console.session.simulation.world_lab import WorldLab, _WorldControl

__all__ = ["WorldLab", "_WorldControl"]
