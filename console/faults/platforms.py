"""The platforms that this console knows. Adding one takes its folder and a line here."""

from __future__ import annotations

from typing import Any

from console.platforms.docker.platform import DockerPlatform
from console.platforms.kubernetes.platform import KubePlatform

from .lab import Lab
from .platform import Platform

DEFAULT_PLATFORM: Platform[Any] = DockerPlatform()
PLATFORMS: dict[str, Platform[Any]] = {p.name: p for p in (DEFAULT_PLATFORM, KubePlatform())}


def find_platform(address: str) -> Platform[Any]:
    """Return the platform that an address in the journal belongs to."""
    return next((p for p in PLATFORMS.values() if p.owns(address)), DEFAULT_PLATFORM)


def get_platform(lab: Lab) -> Platform[Any]:
    """Return the platform of a lab."""
    return PLATFORMS[lab.platform]
