"""Guided demo scripts and their runner."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .chaos_demo import ChaosDemo as ChaosDemo

__all__ = ["ChaosDemo"]


def __getattr__(name: str) -> Any:
    """Import `ChaosDemo` lazily, so that listing the scenarios does not load the whole session package."""
    if name == "ChaosDemo":
        from .chaos_demo import ChaosDemo

        return ChaosDemo
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
