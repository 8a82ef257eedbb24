"""Saves a scratch lab's versions, settings and log tails before the lab is destroyed."""

import asyncio
import contextlib
import shlex
from pathlib import Path

from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec
from console.settings import get_state_dir
from console.util.data_folder import make_private_folder, refuse_link
from console.util.input import caps
from console.util.input.text_file import read_file
from console.util.secrets import redact_secrets

from .host import ScratchHost
from .lifecycle import get_host
from .record import ScratchRecord

EVIDENCE_FOLDER = "evidence"  # relative to the data directory
LOG_LINES = 2000  # per server


def get_evidence_folder(name: str, generation: int) -> Path:
    """Return the directory for a lab's saved versions, settings and logs. `generation` increases with each rebuild."""
    return get_state_dir().absolute() / EVIDENCE_FOLDER / f"{name}-{generation}"


def read_destroyed_logs(record: ScratchRecord) -> dict[str, str]:
    """Return the saved log tails of the lab's previous generation, by server. This does blocking I/O."""
    logs = {}
    for path in sorted(get_evidence_folder(record.name, record.generation - 1).glob("*.log")):
        with contextlib.suppress(OSError, caps.ExcessError):
            logs[path.stem] = read_file(path, caps.OWN_FILE).decode(errors="replace")
    return logs


async def save_evidence(record: ScratchRecord) -> None:
    """Write the lab's versions, settings and logs to its evidence directory. Raises OSError."""
    folder = get_evidence_folder(record.name, record.generation)
    make_private_folder(folder.parent)
    make_private_folder(folder)
    for name, text in (await read_lab_files(record)).items():
        await asyncio.to_thread(refuse_link(folder / name).write_text, text, encoding="utf-8")


def format_place(record: ScratchRecord) -> str:
    """Return the `up --scratch` or `experiment run` options that select the same binaries or images."""
    option = get_host(record).format_option(record)
    return f"{option} --version {record.spec.version}" if record.spec.version else option


def list_size_options(spec: ScratchSpec, base: ScratchSpec) -> list[str]:
    """Return the `--stores`, `--tidb` and `--zones` options whose values differ between `spec` and `base`."""
    counts = {
        "--stores": (spec.stores, base.stores),
        "--tidb": (spec.tidb, base.tidb),
        "--zones": (spec.zones, base.zones),
    }
    return [f"{option} {count}" for option, (count, default) in counts.items() if count != default]


def format_up_command(record: ScratchRecord) -> str:
    """Return the command that starts a lab like this one."""
    settings = [f"--set {shlex.quote(setting)}" for setting in record.spec.settings]
    size = list_size_options(record.spec, ScratchSpec(stores=0))
    return " ".join(["chaos-console up --scratch", format_place(record), *size, *settings])


async def read_lab_files(record: ScratchRecord) -> dict[str, str]:
    """Return the lab's versions, settings and log tails with secrets redacted, keyed by file name."""
    versions = [f"{server}: {version}" for server, version in sorted(record.versions.items())]
    files = {"lab.txt": "\n".join([format_up_command(record), *versions, ""])}
    for server in record.spec.server_names:
        files[f"{server}.toml"] = record.format_config(server)
    for name in record.spec.process_names:
        files[f"{name}.log"] = await _read_log(get_host(record), record, name)
    return {name: redact_secrets(text) for name, text in files.items()}


async def _read_log(host: ScratchHost, record: ScratchRecord, server: str) -> str:
    try:
        return "".join(await host.read_outputs(record, server, LOG_LINES))
    except PlatformError as error:
        return f"Failed to read the log: {error}\n"
