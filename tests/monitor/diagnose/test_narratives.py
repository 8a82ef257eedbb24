"""Compare the narratives for every fault type, during and after the fault, with `narratives.txt`.

Review changes to that file by reading them aloud. To regenerate it, run
`make test ARGS='tests/monitor/diagnose/test_narratives.py --snapshot-update'`.
"""

import re
import textwrap
from functools import cache
from pathlib import Path

import pytest

from console.model.incidents.diagnosis import Diagnosis
from console.model.servers.pd_endpoint import PdEndpoint
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.diagnose.signatures import load_signatures
from console.sim.evaluate.flight import WARMUP_S
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World

SNAPSHOT = Path(__file__).with_name("narratives.txt")
MAX_FIRST_WORDS = 16
QUIET_S = 40.0
DURING_S = 28.0
AFTER_S = 35.0
STORE_FAULTS = """kill crash stop restart pause crash-loop memory memory-tight partition isolate-pd isolate-peers
    isolate-clients loss latency bandwidth flapping cpu disk-slow disk-full eviction store-limit"""
CASES = (
    *((fault, "tikv1") for fault in STORE_FAULTS.split()),
    *((fault, "pd-leader") for fault in ("kill", "pause", "latency", "leader-transfer", "scheduling-stopped")),
    ("placement-conflict", "pd-leader"),
    ("kill", "pd-follower"),
    *((fault, "ycsb") for fault in ("client-paused", "overload", "hot-keys")),
    ("quorum-loss", "tikv0,tikv1"),
    ("kill", "pd0,pd1"),
    ("rolling-restart", "tikv0,tikv1,tikv2"),
)


@cache
def diagnose_fault(fault: str, target: str) -> tuple[Diagnosis, Diagnosis]:
    """Stage a fault in the simulator, and return its diagnosis shortly before the revert and after the recovery."""
    world = World(ClusterSpec(seed=1, stores=3, regions=12, target=3000))
    pipeline = DiagnosisPipeline()
    pipeline.set_pd_endpoint(PdEndpoint("http://pd0:2379"))
    world.advance(WARMUP_S)
    observer = SimObserver(world, pipeline.feed, style="session")
    world.advance(world.now + QUIET_S)

    leader = pipeline.cluster.leader
    follower = min(pipeline.cluster.members.keys() - {leader})
    names = {"pd-leader": leader, "pd-follower": follower}.get(target, target)
    observer.note_input()  # An idle console would poll less often.
    containers = [container for container in world.engine.containers.values() if container.service in names.split(",")]
    undo = ACT_BY_NAME[fault](world, containers, 1.0)  # full severity
    # A store checks its disk space only once a minute, and a rolling restart has three steps.
    world.advance(world.now + DURING_S * (3 if fault in ("disk-full", "rolling-restart") else 1))
    during = pipeline.diagnosed[-1].diagnosis
    during_index = len(pipeline.diagnosed) - 1

    undo()
    world.advance(world.now + AFTER_S * (3 if fault == "disk-full" else 1))
    # After disk-slow, PD keeps evicting the store's leaders. That opens a newer incident, which is skipped here.
    return during, pipeline.diagnosed[during_index if fault == "disk-slow" else -1].diagnosis


def format_text(title: str, narrative: str, *advice: str) -> str:
    lines = (textwrap.fill(text, 116, initial_indent="    ", subsequent_indent="    ") for text in (narrative, *advice))
    return "\n".join((title, *lines))


def format_case(fault: str, target: str) -> str:
    during, after = diagnose_fault(fault, target)
    advice = (f"Action: {during.action}", *(f"$ {c}" for c in during.commands), *(f"Risk: {r}" for r in during.risks))
    advice = () if during.is_over else (*advice, f"To confirm: {during.hypotheses[0].test}")
    first = format_text(f"{fault} on {target}, during", during.narrative, *advice)
    return f"{first}\n{format_text(f'{fault} on {target}, after', after.narrative)}\n"


def format_unstaged() -> str:
    """Return the first sentences for fault types that the simulator does not run, or runs under another name."""
    reported = {diagnosis.fault for case in CASES for diagnosis in diagnose_fault(*case)}
    words = {"c": "tikv1", "has": "has", "was": "was", "age": "28s", "lasted": "28s"}
    sections = []
    for signature in load_signatures().values():
        if signature.fault not in reported:
            templates = (signature.during, signature.after, f"Action: {signature.action}")
            texts = [template.format(**words) for template in templates]
            sections.append(format_text(f"{signature.fault}, from its table", *texts))
    return "\n".join(sections)


@pytest.mark.thorough
@pytest.mark.timeout(600)
def test_narratives_match_snapshot(request: pytest.FixtureRequest) -> None:
    text = "\n".join((*(format_case(*case) for case in CASES), format_unstaged())) + "\n"
    if request.config.getoption("--snapshot-update"):
        SNAPSHOT.write_text(text)
    assert text == SNAPSHOT.read_text()


@pytest.mark.thorough
@pytest.mark.parametrize(("fault", "target"), CASES)
def test_narrative_is_short_during_and_after_the_fault(fault: str, target: str) -> None:
    during, after = diagnose_fault(fault, target)

    assert after.fault == during.fault
    assert after.is_over is True
    for diagnosis in (during, after):
        first_sentence, _, _ = diagnosis.narrative.partition(". ")
        assert len(first_sentence.split()) <= MAX_FIRST_WORDS
        assert not re.search(r"[:;{}]|\d\.\d+s\b", diagnosis.narrative), "no colon, and whole seconds"
        assert not re.search(r"(?<!-X )\b[A-Z_]{5,}\b", " ".join(diagnosis.commands)), (
            "a command contains a placeholder"
        )
        if target.startswith("pd-"):  # Only stores have region leaders.
            assert not re.search(r"[Ii]ts \d* ?leader|has no leaders", diagnosis.narrative)


@pytest.mark.parametrize("fault", load_signatures())
def test_first_sentence_stays_short_with_three_components(fault: str) -> None:
    """Check the default templates and each variant that a clue selects. `{c}` stands for the component names."""
    signature = load_signatures()[fault]
    words = {"c": "a, b and c", "has": "have", "was": "were", "age": "28s", "lasted": "28s"}
    for adapted in (signature, *(signature.adapt_to([clue]) for clue in signature.when)):
        for template in (adapted.during, adapted.after):
            # A quoted crash log is the server's text, so the limits apply only up to it.
            message = re.sub(r": \{crash_log\}\..*", ".", template).format(**words)
            assert len(message.split()) <= MAX_FIRST_WORDS
            assert ":" not in message
            assert message.index(".") == len(message) - 1, "a single sentence"
