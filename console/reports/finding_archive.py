"""Packs a run whose hypothesis was rejected into a redacted archive for a TiKV bug report.

The archive is saved locally and never uploaded.
"""

import getpass
import io
import ipaddress
import json
import re
import socket
import tarfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import yaml
from msgspec import Struct

from console.model.experiment import Run
from console.model.results.run_values import RunEvent
from console.util.formatting import format_utc
from console.util.markdown import build_indented_code, build_list, build_numbered_list, build_table, render_page
from console.util.safe_output import clean_lines, clean_structure

ARCHIVE_NAME = "finding.tar.gz"
EXPERIMENT_FILE = "experiment.yaml"
MAX_LOG_LINE_LENGTH = 20_000  # A panic logs its whole backtrace on one line.
_STEP_MARKS = (RunEvent.INJECTED, RunEvent.STEP_REVERTED, RunEvent.REVERT_STARTED, RunEvent.CRASHED)
_ADDRESS = re.compile(r"(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?!\w|\.\d)|(?<=\[)[0-9a-fA-F]*:[0-9a-fA-F:]+(?=\]:\d)")
_HOME_FOLDER = re.compile(r"/(?:home|Users)/[^/\s\"']+|/root(?=/)")


class Evidence(Struct, frozen=True):
    """The configuration and logs collected from the servers at the end of a run, by component."""

    settings: Mapping[str, Any]
    logs: Mapping[str, str]  # the tail of each log
    hosts: tuple[str, ...] = ()  # host names to redact
    gaps: tuple[str, ...] = ()  # data that could not be collected, with the reason


class Pseudonyms:
    """Redacts host names, IP addresses and home directories. Each host or address gets a consistent pseudonym."""

    def __init__(self, hosts: Iterable[str], kept: Iterable[str] = ()) -> None:
        """Redact `hosts` and the local host name, except for the names in `kept`."""
        names = {*hosts, socket.gethostname()} - {"", "localhost", *kept}
        alternatives = "|".join(map(re.escape, sorted(names, key=len, reverse=True))) or "(?!)"
        self._host_pattern = re.compile(rf"(?<![\w.-])(?:{alternatives})(?![\w-])")
        self._stand_ins: dict[str, str] = {}

    def hide(self, text: str) -> str:
        """Return the redacted text."""
        text = _HOME_FOLDER.sub("~", text.replace(f"{getpass.getuser()}@", "user@"))
        text = self._host_pattern.sub(lambda match: self._choose_stand_in(match[0]), text)
        return _ADDRESS.sub(self._hide_address, text)

    def _hide_address(self, match: re.Match[str]) -> str:
        try:
            address = ipaddress.ip_address(match[0])
        except ValueError:
            return match[0]
        return match[0] if address.is_loopback or address.is_unspecified else self._choose_stand_in(match[0])

    def _choose_stand_in(self, name: str) -> str:
        return self._stand_ins.setdefault(name, f"host-{len(self._stand_ins) + 1}")


def write_archive(folder: Path, run: Run, experiment: Mapping[str, Any], command: str, evidence: Evidence) -> None:
    """Write the archive to the run directory, which must already contain the report and any histories.

    Args:
        experiment: The experiment definition, without secrets.
        command: The command that reproduces the run from the unpacked archive.

    Raises:
        OSError: If a file cannot be read or written.
    """
    texts = {
        "README.md": build_summary(run, command, evidence),
        EXPERIMENT_FILE: yaml.safe_dump(clean_structure(dict(experiment)), sort_keys=False, allow_unicode=True),
        "versions.json": _format_json(run.versions),
    }
    for component, settings in evidence.settings.items():
        texts[f"settings/{_name_file(component)}.json"] = _format_json(settings)
    for component, log in evidence.logs.items():
        texts[f"logs/{_name_file(component)}.log"] = (
            "\n".join(clean_lines(log.splitlines(), MAX_LOG_LINE_LENGTH)) + "\n"
        )
    for path in (folder / "report.md", *sorted(folder.glob("history-*.jsonl"))):
        texts[path.name] = path.read_text(encoding="utf-8", errors="replace").replace(f"{folder}/", "")
    pseudonyms = Pseudonyms(evidence.hosts, kept=evidence.logs)
    with tarfile.open(folder / ARCHIVE_NAME, "w:gz") as archive:
        for name, text in texts.items():
            content = pseudonyms.hide(text).encode()
            entry = tarfile.TarInfo(f"finding-{run.id}/{name}")  # This has no owner metadata.
            entry.size = len(content)
            entry.mtime = int(run.ended_wall)
            archive.addfile(entry, io.BytesIO(content))


def build_summary(run: Run, command: str, evidence: Evidence) -> str:
    """Return the archive's README as Markdown."""
    versions = [(t"{name:.100}", t"{version:.100}") for name, version in run.versions.items()]
    steps = [t"At {m.t - run.start:.0f}s, {m.label}: {m.message}" for m in run.marks if m.what in _STEP_MARKS]
    files = [
        t"`{EXPERIMENT_FILE}` contains the fault schedule, and `report.md` all measurements.",
        t"`settings/` contains each server's reported configuration, and `logs/` the tail of its log.",
    ]
    if run.check is not None:
        files.append(t"`history-*.jsonl` contains every client operation in Jepsen format.")
    files += [t"Missing: {gap}" for gap in evidence.gaps]
    return render_page(
        t"# {run.experiment.title}",
        t"## What happened",
        t"The run failed: {run.why}.",
        build_indented_code(run.crashes[0].log.excerpt if run.crashes else ()),
        t"## Expected behavior",
        t"{run.experiment.hypothesis}",
        t"## Versions",
        build_table(("server", "version"), versions),
        t"Cluster: {run.mode.lower()}. Run with {run.how}.",
        t"## Steps",
        t"The run started at {format_utc(run.began_wall)}.",
        build_numbered_list(steps),
        t"## How to reproduce",
        t"Run this from this directory, against a disposable cluster:",
        build_indented_code([command]),
        t"## Files",
        build_list(files),
        t"Secrets, hosts, addresses and home directories are redacted. Logs may still contain data keys.",
    )


def _format_json(data: Any) -> str:
    return json.dumps(clean_structure(data), indent=2, default=str) + "\n"


def _name_file(component: str) -> str:
    return re.sub(r"[^\w-]", "_", component)[:100]
