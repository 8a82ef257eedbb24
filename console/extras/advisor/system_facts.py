"""Facts about the system as a whole: its parts, its document, and how its bot is invited to a chat."""

from __future__ import annotations

import asyncio

from console.model.cluster_level import describe_parts
from console.settings import NO_APPLICATION

from .fact import AdviceRequest, Fact, format_live_source
from .system_document import save_document


def describe_system(request: AdviceRequest) -> list[Fact]:
    """Return the parts of the system, and the experiments that can be run on it."""
    from console.experiments import library

    return [
        Fact(describe_parts(request.view), format_live_source("PD and the engine")),
        Fact(f"Experiments: {', '.join(path.stem for path in library.list_files())}", "the library of experiments"),
    ]


async def write_document(request: AdviceRequest) -> list[Fact]:
    """Save the system's document, and return its path with the parts of the system."""
    folder = request.sources.document_folder
    if folder is None:
        return describe_system(request)
    try:
        path = await asyncio.to_thread(save_document, request.view, folder)
        message = f"Topology, services, faults and experiments are written to `{path}`."
    except OSError as error:
        message = f"The document could not be written to `{folder}`: {error.strerror}."
    return [Fact(message, format_live_source("PD and the engine")), *describe_system(request)]


def describe_invitation(request: AdviceRequest) -> list[Fact]:
    """Return the address where an administrator adds the bot to a server."""
    return [Fact(request.sources.invitation or NO_APPLICATION, "settings: [discord]")]
