"""Keeps the released import path of the virtual-time clients."""

from console.session.simulation.world_clients import WorldLoad, WorldRawClient, WorldRecorder

__all__ = ["WorldLoad", "WorldRawClient", "WorldRecorder"]
