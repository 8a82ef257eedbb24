"""Chaos Toolkit actions that inject and revert the console's faults."""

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
    """Inject a `kind` fault into `target` for at most `duration`, unless the guard refuses.

    Numbers may have a unit, such as `5m`. `percent_of_peak` is rejected, because it needs a peak measured in the same
    run and `chaos run` does not measure one.
    """
    del secrets
    if percent_of_peak is not None:
        raise failed("percent_of_peak requires a measured peak; run the file with `chaos-console experiment run`")
    words = ["inject", kind, target, "--for", str(duration)]
    for name, value in (params or {}).items():
        words += ["--param", f"{name}={value}"]
    return console(words, configuration)


def revert(kind: str, configuration: Mapping[str, Any] | None = None, secrets: Mapping[str, Any] | None = None) -> Any:
    """Revert and verify all injections of one fault type. Other faults stay active."""
    del secrets
    ids = [injection["id"] for injection in console(["injections"], configuration) if injection["kind"] == kind]
    results = []
    for injection_id in ids:
        results += _run_revert([injection_id], configuration)
    return results


def revert_all(configuration: Mapping[str, Any] | None = None, secrets: Mapping[str, Any] | None = None) -> Any:
    """Revert and verify all injections, leaving the console armed."""
    del secrets
    return _run_revert(["--keep-armed"], configuration)


def _run_revert(words: list[str], configuration: Mapping[str, Any] | None) -> Any:
    rows = console(["revert", *words], configuration, ok=(0, 4))
    results = [row for row in rows if "owner" not in row]  # other users' faults are no part of this rollback
    bad = [r for r in results if r.get("outcome") != "COMPLETE"]
    if bad:
        raise failed(f"rollback {bad[0]['outcome']}: {bad[0]['detail']}")
    return results
