"""Renders the comparison at the top of the `experiment tune` HTML report."""

from __future__ import annotations

from collections.abc import Sequence
from xml.etree.ElementTree import Element

from msgspec import Struct

from console.model.listed_rows import ComparisonRow
from console.reports.markup import build_element as tag
from console.reports.result_page import TONES, build_section, build_table, build_verdict
from console.reports.run_plot import draw_chart

from .report import TuningReport

_BADGES_BY_BETTER: dict[bool | None, str] = {True: "better", False: "worse"}


class TuningOverview(Struct, frozen=True):
    """Implements `Overview` for a tuning report."""

    report: TuningReport

    def build_suite(self, title: str) -> None:
        """Add nothing, because the command has no JUnit output."""

    def build_article(self, title: str) -> Element:
        report = self.report
        charts = []
        for side in (report.baseline, report.candidate):
            if side.runs:
                charts.append(build_section(f"Throughput: {side.name}, median run", draw_chart(side.median_run.facts)))
        snippet = tag("pre", report.snippet) if report.snippet else None
        reason = f"{report.reason[:1].upper()}{report.reason[1:]}."
        return tag(
            "article",
            tag("p", "Chaos Console", class_="origin"),
            tag("h1", title),
            tag("p", f"Candidate: {', '.join(report.candidate.settings)}", class_="hypothesis"),
            build_verdict(TONES.get(report.exit_code, "bad"), report.headline, "", reason),
            build_section("Result", _build_rows(report.rows)),
            build_section("Cost", _build_rows(report.cost_rows)),
            *charts,
            build_section("Config", snippet, tag("p", " ".join(report.rollout))),
        )


def _build_rows(rows: Sequence[ComparisonRow]) -> Element | None:
    cells = [(row.name, row.first, row.second, _BADGES_BY_BETTER.get(row.better, "")) for row in rows]
    return build_table(("median (range)", "baseline", "candidate", ""), cells, "figures")
