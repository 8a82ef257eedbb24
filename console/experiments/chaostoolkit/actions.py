"""Actions for Chaos Toolkit: inject one of the console's faults, revert one kind or everything."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .command import console, failed

__all__ = ["inject", "revert", "revert_all"]


def inject(
    kind: str,
    target: str,
    duration: float | str = 60,
    params: Mapping[str, float | str] | None = None,
    percent_of_peak: float | None = None,
    configuration: Mapping[str, Any] | None = None,
    secrets: Mapping[str, Any] | None = None,
) -> Any:
    """Inject `kind` on `target` for at most `duration`, unless the guard refuses. Numbers may have a unit (`5m`).

    `percent_of_peak` needs a peak that was measured in the same run, and `chaos run` measures none.
    """
    del secrets
    if percent_of_peak is not None:
        raise failed("percent_of_peak requires a measured peak; run the file with `chaos-console experiment run`")
    words = ["inject", kind, target, "--for", str(duration)]
    for name, value in (params or {}).items():
        words += ["--param", f"{name}={value}"]
    return console(words, configuration)


def revert(kind: str, configuration: Mapping[str, Any] | None = None, secrets: Mapping[str, Any] | None = None) -> Any:
    """Revert the injections of one kind and verify that. Other faults go on."""
    del secrets
    ids = [injection["id"] for injection in console(["injections"], configuration) if injection["kind"] == kind]
    return [result for injection_id in ids for result in _run_revert([injection_id], configuration)]


def revert_all(configuration: Mapping[str, Any] | None = None, secrets: Mapping[str, Any] | None = None) -> Any:
    """Revert all injections, verify that, and leave the console armed."""
    del secrets
    return _run_revert(["--keep-armed"], configuration)


def _run_revert(words: list[str], configuration: Mapping[str, Any] | None) -> Any:
    results = console(["revert", *words], configuration, ok=(0, 4))
    bad = [r for r in results if r.get("outcome") != "COMPLETE"]
    if bad:
        raise failed(f"rollback {bad[0]['outcome']}: {bad[0]['detail']}")
    return results
