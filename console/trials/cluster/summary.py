"""The table cells and summary lines of `cluster test`, shared by the terminal and the HTML page."""

from __future__ import annotations

from collections import Counter

from console.model.error_codes import describe_error_codes
from console.model.fault import Outcome
from console.util.formatting import format_duration, pluralize

from .results import ClusterReport, ScenarioMeasurement, ScenarioResult, ScenarioVerdict, ServerRow

NO_VALUE = "-"
_PRODUCT_BY_ROLE = {"pd": "PD", "store": "TiKV", "tidb": "TiDB", "tiflash": "TiFlash", "ticdc": "TiCDC"}
_WORD_BY_VERDICT = {
    ScenarioVerdict.PASS: "passed",
    ScenarioVerdict.FAIL: "failed",
    ScenarioVerdict.INCONCLUSIVE: "inconclusive",
    ScenarioVerdict.SKIP: "skipped",
}


def name_product(role: str) -> str:
    """Return the product name for a role, such as `TiKV` for `store`."""
    return _PRODUCT_BY_ROLE.get(role, role)


def summarize_topology(servers: list[ServerRow]) -> str:
    """Return text such as `3 PD 8.5.7, 6 TiKV 8.5.0, 2 TiDB 8.5.1; 3 zones`."""
    counts = Counter((server.role, server.version) for server in servers)
    parts = [", ".join(f"{count} {name_product(role)} {version}".strip() for (role, version), count in counts.items())]
    for noun, names in (("zone", {each.zone for each in servers}), ("host", {each.host for each in servers})):
        if names - {""}:
            parts.append(pluralize(len(names - {""}), noun))
    return "; ".join(parts)


def summarize_counts(report: ClusterReport) -> str:
    """Return text such as `13 passed, 1 failed, 1 skipped`."""
    counts = ((report.count(verdict), word) for verdict, word in _WORD_BY_VERDICT.items())
    return ", ".join(f"{count} {word}" for count, word in counts if count) or "no scenarios ran"


def format_verdict(result: ScenarioResult) -> str:
    """Return the verdict, or the revert status if the revert was incomplete."""
    return result.verdict.value if result.rollback is Outcome.COMPLETE else f"REVERT {result.rollback.value}"


def list_figures(result: ScenarioResult) -> list[str]:
    """Return the outage, recovery time, lowest throughput, errors, rejoin impact and lost writes."""
    measurement = result.measurement
    if measurement is None:
        return [NO_VALUE] * 6
    lowest = measurement.lowest_percent
    return [
        _format_outage(measurement),
        _format_recovery(measurement),
        NO_VALUE if lowest is None else f"{lowest:.0f}%",
        f"{measurement.errors:,}",
        _format_rejoin(measurement),
        result.data.verdict.label,
    ]


def _format_outage(measurement: ScenarioMeasurement) -> str:
    return format_duration(measurement.outage_s) if measurement.outage_s else "none"


def _format_recovery(measurement: ScenarioMeasurement) -> str:
    if measurement.recovery_s is None:
        return f">{measurement.reverted_s:.0f}s"
    return f"{measurement.recovery_s:.0f}s"


def _format_rejoin(measurement: ScenarioMeasurement) -> str:
    if measurement.rejoin_outage_s:
        return format_duration(measurement.rejoin_outage_s)
    return "minor" if measurement.rejoin else "none"


def list_details(result: ScenarioResult) -> list[str]:
    """Return notes that are too long for a table cell: errors by code, and the impact of rejoining."""
    measurement = result.measurement
    details = []
    if measurement is not None and (codes := describe_error_codes(measurement.error_codes)):
        details.append(f"Failed requests ({codes}).")
    if measurement is not None and measurement.rejoin:
        details.append(f"On rejoin: {measurement.rejoin}.")
    return details
