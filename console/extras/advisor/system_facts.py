"""Facts about the whole system: its components, the generated system document and the chat bot's invitation URL."""

import asyncio
from collections.abc import Iterable, Sequence
from pathlib import Path
from string.templatelib import Template

from console.experiments import library
from console.experiments.parser import read_document
from console.experiments.validation import check_experiment
from console.model.component import natural_sort_key
from console.model.experiment import Experiment
from console.model.servers.cluster_parts import build_faults_title, describe_parts
from console.model.view import View
from console.settings import NO_APPLICATION
from console.util.data_folder import refuse_link
from console.util.formatting import format_utc
from console.util.markdown import build_table, join_blocks, render_page
from console.util.secrets import redact_known_secrets

from .fact import AdviceRequest, Fact, format_live_source

DOCUMENT_FILE = "system.md"
MAX_CELL_LENGTH = 300  # characters


def save_document(view: View, folder: Path) -> Path:
    """Write the system document, replacing any previous one, and return its path. Raises `OSError`."""
    path = refuse_link(folder / DOCUMENT_FILE)
    path.write_text(redact_known_secrets(_build_document(view)), encoding="utf-8")
    return path


def _build_document(view: View) -> str:
    cluster = view.cluster
    members = []
    for name in cluster.members:
        role = "leader" if name == cluster.leader else "follower"
        members.append((name, role))

    stores = []
    for name, store in cluster.stores.items():
        pd = store.pd
        if pd is not None:
            stores.append((name, pd.id, pd.address, pd.version, pd.capacity, pd.regions, pd.leaders))

    services = [(c.name, c.role.value, c.image, c.host, ", ".join(c.addresses)) for c in cluster.instances.values()]
    faults = [(e.fault.kind, e.fault.title) for e in view.faults if e.availability.ok]
    results = (check_experiment(read_document(path)) for path in library.list_files())
    experiments = [(e.name, e.hypothesis) for e in results if isinstance(e, Experiment)]

    return render_page(
        t"# {view.project:.{MAX_CELL_LENGTH}}",
        t"A {view.mode.value} cluster, as observed at {format_utc(view.wall)}.",
        _format_section("PD members", ("member", "role"), members),
        _format_section("Stores", ("store", "id", "address", "version", "capacity", "replicas", "leaders"), stores),
        _format_section("Services", ("container", "role", "image", "host", "addresses"), services),
        _format_section(build_faults_title(view), ("kind", "fault"), faults),
        _format_section("Experiments", ("name", "hypothesis"), experiments),
    )


def _format_section(title: str, head: Sequence[str], rows: Iterable[Sequence[object]]) -> Template:
    """Format a heading and a Markdown table, sorted by its first column."""
    sorted_rows = sorted(rows, key=lambda row: natural_sort_key(str(row[0])))
    table = build_table(head, (map(_format_cell, row) for row in sorted_rows))
    return join_blocks(t"## {title}", table if sorted_rows else t"None found.")


def _format_cell(value: object) -> Template:
    return t"-" if value in (None, "") else t"{value!s:.{MAX_CELL_LENGTH}}"


def describe_system(request: AdviceRequest) -> list[Fact]:
    """Describe the system's components and the available experiments."""
    experiment_names = ", ".join(path.stem for path in library.list_files())
    return [
        Fact(describe_parts(request.view), format_live_source("PD and the platform")),
        Fact(t"Experiments: {experiment_names}", "the experiment library"),
    ]


async def write_document(request: AdviceRequest) -> list[Fact]:
    """Save the system document, and report its path along with the system description."""
    folder = request.sources.document_folder
    if folder is None:
        return describe_system(request)
    try:
        path = await asyncio.to_thread(save_document, request.view, folder)
        message = t"Wrote topology, services, faults and experiments to `{path}`."
    except OSError as error:
        message = t"Failed to write the document to `{folder}`: {error.strerror}."
    return [Fact(message, format_live_source("PD and the platform")), *describe_system(request)]


def describe_invitation(request: AdviceRequest) -> list[Fact]:
    """Return the URL at which an administrator can add the bot to a Discord server."""
    return [Fact(t"{request.sources.invitation or NO_APPLICATION}", "settings: [discord]")]
