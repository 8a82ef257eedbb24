"""Test the session summary, and that it contains no private data.

The summary has a title in row 0, and a row per fault from row 3: its duration, time to detect and client impact.
"""

import asyncio
import re
import xml.etree.ElementTree as ET

import pytest

from console.demo.script import find_script
from console.demo.tape.virtual_session import play_demo
from console.model.consistency import Analysis, CheckPhase, CheckState, Verdict
from console.model.crash import Crash, CrashLog
from console.model.injections.fault_record import FaultRecord
from console.monitor.impact.measurement import ImpactLog
from console.session.fault_records.tracker import FaultTracker
from console.ui.closing_card import ClosingCard
from console.ui.results.result_export import draw_svg, format_markdown
from console.util.private_text import hide_private
from console.util.structs import replace
from tests.monitor.detect.builders import ENDED, end_server
from tests.support.results import format_result, format_session
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.playing import play

# Two simulated faults under a consistency check. Numbers are seconds to wait, and `play` returns one view per second.
STEPS = ("check", 4, "kill tikv1", 22, "revert", 25, "pause pd0", 6, "revert", 6)


@pytest.mark.thorough
def test_large_number_is_marked_if_the_stall_may_have_been_longer() -> None:
    view = play("kill tikv1", 22)[-1]
    (record,) = view.fault_records
    periods = tuple(replace(period, is_end_unknown=True) for period in record.impact.periods)
    cut_off = replace(view, fault_records=(replace(record, impact=replace(record.impact, periods=periods)),))

    assert ("clients stalled", record.impact.stalled_s) in ClosingCard(view).build_result().highlights
    assert ("stalled at least", record.impact.stalled_s) in ClosingCard(cut_off).build_result().highlights


@pytest.mark.longest
def test_card_lists_each_fault_with_its_measurements() -> None:
    view = play(*STEPS)[-1]
    note, _, *rows = (" ".join(row.split()) for row in format_session(view).splitlines())
    stalled_s = view.verdicts[view.fault_records[0].incident].stalled_s

    assert note.startswith("Times a stall is measured on client throughput")
    assert rows[0] == "SUMMARY 2 faults on a simulated TiKV cluster of 3 stores SIMULATED"
    assert rows[3].startswith("· 1 kill tikv1 0.1s 22s ")
    assert rows[3].endswith(f"stalled {stalled_s:.0f}s")
    assert rows[4].startswith("· 2 pause pd0 ")
    assert rows[4].endswith("unaffected")
    assert rows[-3].endswith("no violation")
    assert rows[-2] == "Checked throughout faults 1 and 2, with strongly consistent reads"


def read_card(*records: FaultRecord, checks: tuple[CheckState, ...] = ()) -> list[str]:
    view = fakes.build_view()
    cluster = replace(view.cluster, consistency=checks[-1] if checks else None, earlier_checks=checks[:-1])
    text = format_session(replace(view, cluster=cluster, fault_records=records))
    return [" ".join(row.split()) for row in text.splitlines()]


def build_fault(began: float) -> FaultRecord:
    """Build a pause that is detected after 1s and reverted after 8s."""
    return FaultRecord(
        "pause tikv1",
        began,
        lanes=(("probe", began + 1),),
        reverted=began + 8,
        ended=began + 8,
        running=False,
        injections=(replace(fakes.build_injection(), kind="pause"),),
    )


def test_summary_lists_coverage_and_read_mode_of_each_check() -> None:
    """Six faults begin 20s apart, from 10s to 110s. `recorded` is the period that a check covers."""
    first = CheckState("a", CheckPhase.ENDED, analysis=Analysis(Verdict.VALID, checked=9), recorded=(5.0, 32.0))
    second = CheckState("b", CheckPhase.ENDED, analysis=Analysis(Verdict.VIOLATED), recorded=(105.0, 125.0))
    faults = [build_fault(began) for began in range(10, 130, 20)]
    rows = read_card(*faults, checks=(first, replace(second, was_stale=True)))
    text = " ".join(rows)

    assert (
        "Data throughout fault 1 and during part of fault 2, with strongly consistent reads; 9 operations checked"
        in text
    )
    assert any(row.startswith("throughout fault 6, with stale follower reads") for row in rows)
    assert "faults 3 to 5: not checked" in rows


def test_summary_separates_short_fault_from_external_incident() -> None:
    external = FaultRecord("latency pd2", began=50.0, injections=(), lanes=(("probe", 50.0),), running=False)
    rows = read_card(build_fault(10.0), external)
    assert "1 fault on" in rows[0]
    assert rows[3].startswith("· pause tikv1 1.0s 8s reverted first")
    assert rows[4].startswith("· latency pd2 not injected")


@pytest.mark.thorough
def test_ongoing_stall_is_shown_as_lower_bound() -> None:
    """6s after the kill, clients still wait for new leaders."""
    during = next(view for view in play(*STEPS) if view.latest_record and view.now - view.latest_record.began > 6)
    assert "s or more" in format_session(during)


@pytest.mark.parametrize("columns", [80, 72])
def test_summary_of_ten_faults_fits_narrow_terminal(columns: int) -> None:
    view = replace(fakes.build_view(), fault_records=tuple(map(build_fault, range(10, 210, 20))))
    text = format_session(view, columns)
    assert max(map(len, text.splitlines())) <= columns
    assert text.count("reverted first") == 10


def test_summary_marks_detected_but_misdiagnosed_fault() -> None:
    """The evidence shows a SIGKILL at time `ENDED`, but the fault injected at that time is a disk hang."""
    pipeline = end_server("tikv1", code=137)
    tracker = FaultTracker(ImpactLog())
    injection = replace(fakes.build_injection(), kind="disk-hang", called=ENDED)
    tracker.update([injection], pipeline.diagnosed, None, pipeline.cluster)
    card = ClosingCard(replace(fakes.build_view(), fault_records=tracker.records))
    fault_row = format_result(card.build_result()).splitlines()[3]

    assert "s, misdiagnosed" in fault_row


def test_idle_session_has_no_summary() -> None:
    assert not ClosingCard(fakes.build_view()).has_content


def test_summary_marks_data_as_not_checked() -> None:
    """The sample view has a fault, but no consistency check."""
    assert "Data     not checked" in format_session(fakes.build_explained())


@pytest.mark.thorough
async def test_save_key_writes_svg_and_markdown(tmp_path) -> None:
    view = (await asyncio.to_thread(play, *STEPS))[-1]
    async with open_app(view=view, screenshot_dir=tmp_path / "cards") as ui:
        await ui.press("S")
    page, picture = sorted((tmp_path / "cards").iterdir())

    assert f"]({picture.name})" in page.read_text()
    assert "| 1 kill tikv1 | 0.1s | 22s |" in page.read_text()
    assert "▒" in "".join(ET.parse(picture).getroot().itertext())  # the stall in the chart
    assert 'url("http' not in picture.read_text(), "the SVG loads nothing from the network"


def test_summary_omits_hosts_paths_and_markup_from_crash() -> None:
    view = fakes.build_explained()
    stores = {"db7.corp.example": replace(view.cluster.stores["tikv0"], name="db7.corp.example")}
    crash_log = CrashLog("cannot open /home/ann/data/db/LOCK of 10.0.3.7:20160 <b>[x](y)", "server.rs:12")
    cluster = replace(view.cluster, stores=stores, crashes=(Crash("db7.corp.example", t=1.0, log=crash_log),))
    card = ClosingCard(replace(view, cluster=cluster, project="anns-lab"))

    for text in (
        format_result(card.build_result()),
        format_markdown(card.build_result(), "card.svg"),
        draw_svg(card.build_result()),
    ):
        for private_text in ("corp", "/ann", "anns", "10.0.3.7"):
            assert private_text not in text
        assert "server.rs:12" in text
    assert "<b>" not in format_markdown(card.build_result(), "card.svg") + draw_svg(card.build_result())


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("kill switch (by ann@box pid 4711)", "kill switch (by the operator)"),
        ("DOCKER_HOST=unix:///tmp/x/docker.sock", "DOCKER_HOST=an address"),
        ("flight record: /home/ann/.local/records/a.jsonl", "flight record: a.jsonl"),
        ("tikv1 runs as process 77 at db.example.org:20160", "tikv1 runs as its process at an address"),
        ("3,000 ops/s after 1.5s (raft.rs:701), TiKV 8.5.7", "3,000 ops/s after 1.5s (raft.rs:701), TiKV 8.5.7"),
    ],
)
def test_private_text_is_hidden_and_the_rest_stays(text: str, shown: str) -> None:
    assert hide_private(text) == shown


@pytest.mark.longest
def test_tuning_demo_keeps_its_verdict_and_labels_after_it_ends() -> None:
    """The tuning demo kills tikv1 before and after it shortens the election timeout, each time under a check."""
    result = ClosingCard(play_demo(find_script("tuning"), seed=1).session.view()).build_result()
    assert result.verdict == "PASS"
    assert [row.name for row in result.rows] == ["1 kill tikv1, before tuning", "2 kill tikv1, after tuning"]
    stalls = dict(result.highlights)
    assert stalls["stall before tuning"] > 2 * stalls["stall after tuning"]
    tuned, before, after = (text for _, text in result.facts[:3])
    assert tuned == "raft-base-tick-interval 1s → 200ms, raft-store-max-leader-lease 9s → 1.8s"
    assert re.fullmatch(r"throughout fault 1 \(before tuning\): .* no violation", before)
    assert re.fullmatch(r"throughout fault 2 \(after tuning\): .* no violation", after)
