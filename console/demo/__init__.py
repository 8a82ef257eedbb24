"""Guided demo scripts and their runner."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .chaos_demo import ChaosDemo as ChaosDemo

__all__ = ["ChaosDemo"]


def __getattr__(name: str) -> Any:
    """Load `ChaosDemo` when it is used: it needs a whole session, and a list of the scenarios does not."""
    if name == "ChaosDemo":
        from .chaos_demo import ChaosDemo

        return ChaosDemo
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
