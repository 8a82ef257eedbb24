"""Shares the results of a run: a script that repeats it in CI, and an outbox with the reports that passed their gates.

A job, a person or `rsync` takes the reports from `outbox/reports/` in the data folder and may delete them there; the
run keeps its own copies.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from console.model.data_folder import make_private_folder
from console.model.exit_codes import ExitCode
from console.model.experiment import Run
from console.model.text import clean_line, redact_known_secrets

REPORTS_OUTBOX = Path("outbox", "reports")  # beside the undelivered alerts
CI_SCRIPT = "ci.sh"
SHARED_FILES = ("report.md", "report.json", "plot.svg", CI_SCRIPT)


def build_ci_script(run: Run) -> str:
    """Return a POSIX shell script that repeats the experiment on a cluster of the same kind and exits with its
    result."""
    codes = (
        f"{ExitCode.OK:d} confirmed, {ExitCode.CHECK_FAILED:d} rejected, {ExitCode.REFUSED:d} refused by a safety rule"
    )
    more = f"{ExitCode.ROLLBACK:d} a revert is not complete, {ExitCode.NOT_RUN:d} it could not run"
    return "\n".join(
        [
            "#!/bin/sh",
            f"# {clean_line(run.experiment.title, 200)}: as run {run.id}, which was {run.status.value}.",
            f"# Ends with {codes},",
            f"# {more}.",
            "set -eu",
            "command -v chaos-console >/dev/null || { echo 'chaos-console is not installed' >&2; exit 127; }",
            f"exec {redact_known_secrets(run.rerun_command)}",
            "",
        ]
    )


def has_passed_mandatory_gates(run: Run) -> bool:
    """Return whether a report may be shared: every mandatory gate has passed, whatever the verdict."""
    mandatory = [g for g in run.gates if g.mandatory]
    return bool(mandatory) and all(g.passed for g in mandatory)


def copy_to_outbox(run: Run, folder: Path, outbox: Path) -> bool:
    """Copy the report of a run to the outbox; return False if its mandatory gates have not passed. Raises OSError."""
    if not has_passed_mandatory_gates(run):
        return False
    place = make_private_folder(make_private_folder(make_private_folder(outbox.parent) / outbox.name) / run.id)
    for name in SHARED_FILES:
        shutil.copyfile(folder / name, place / name)
    return True
