"""Writes the files of a finished run to its directory."""

import contextlib
import json
import shutil
from pathlib import Path
from typing import Any

from console.model.experiment import Run
from console.monitor.observe.record import RecordError, list_parts, read_lines
from console.reports.run_plot import draw_plot
from console.reports.run_report import build_report
from console.util.data_folder import make_private_folder
from console.util.secrets import redact_known_secrets, redact_known_secrets_in

from .follow_up import CI_SCRIPT, REPORTS_OUTBOX, build_ci_script, copy_to_outbox


def write_run_files(
    folder: Path, run: Run, data: dict[str, Any], record: Path | None, span: tuple[float, float]
) -> None:
    """Write a run's report, journal, recovery data, plot, CI script and check histories.

    The part of the recording within `span`, in session seconds, is saved too.
    """
    make_private_folder(folder.parent)
    folder.mkdir(mode=0o700)
    recovery = _summarize_recovery(run)
    for name, text in (
        ("report.md", redact_known_secrets(build_report(run))),
        ("report.json", json.dumps(redact_known_secrets_in(data), indent=2, default=str) + "\n"),
        ("recovery.json", json.dumps(redact_known_secrets_in(recovery), indent=2) + "\n"),
        ("plot.svg", draw_plot(run.experiment.title, data["chaos-console"])),
        (CI_SCRIPT, build_ci_script(run)),
    ):
        (folder / name).write_text(text, encoding="utf-8")
    with (folder / "behaviour.jsonl").open("w") as sink:
        if record:
            for line in _cut_record(record, span):
                sink.write(line)
    if run.check and run.check.history:
        for history in Path(run.check.history).glob("*.jsonl"):
            shutil.copyfile(history, folder / f"history-{history.name}")
    (folder / CI_SCRIPT).chmod(0o700)
    copy_to_outbox(run, folder, folder.parent.parent / REPORTS_OUTBOX)


def _summarize_recovery(run: Run) -> dict[str, Any]:
    return {
        "id": run.id,
        "rollback": run.rollback.value,
        "detection_s": run.detection_s,
        "recovery_s": run.recovery_s,
        "steady_after": run.steady_after,
        "reverts": list(run.reverts),
        "samples": [
            {
                "t": sample.t,
                "ops": sample.ops,
                "latency_ms": sample.latency_ms,
                "errors_percent": sample.errors_percent,
                "coverage_percent": sample.coverage_percent,
                "stores": sample.stores,
                "members": sample.members,
                "level": sample.level,
            }
            for sample in run.samples
            if sample.phase == "recovery"
        ],
    }


def _cut_record(record: Path, span: tuple[float, float]) -> list[str]:
    """Return the recording's header and the lines within `span`."""
    start, end = span
    kept_lines: list[str] = []
    with contextlib.suppress(RecordError):  # An old part may be deleted while it is being read.
        for part in list_parts(record):
            for raw_line in read_lines(part):
                line = raw_line.decode(errors="replace")
                try:
                    t = json.loads(line).get("t")
                except ValueError, AttributeError:
                    continue
                is_header = not kept_lines
                is_within_span = isinstance(t, (int, float)) and start <= t <= end
                if is_header or is_within_span:
                    kept_lines.append(line)
    return kept_lines
