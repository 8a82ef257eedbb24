"""Facts about the system as a whole: its parts, and how its bot is invited to a chat."""

from __future__ import annotations

from console.model.system_parts import describe_parts
from console.settings import NO_APPLICATION

from .fact import AdviceRequest, Fact, format_live_source


def describe_system(request: AdviceRequest) -> list[Fact]:
    """Return the parts of the system, and the experiments that can be run on it."""
    from console.experiments import library

    return [
        Fact(describe_parts(request.view), format_live_source("PD and the engine")),
        Fact(f"Experiments: {', '.join(path.stem for path in library.list_files())}", "the library of experiments"),
    ]


def describe_invitation(request: AdviceRequest) -> list[Fact]:
    """Return the address where an administrator adds the bot to a server."""
    return [Fact(request.sources.invitation or NO_APPLICATION, "settings: [discord]")]
