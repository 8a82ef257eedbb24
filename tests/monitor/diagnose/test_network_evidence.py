"""Test that a network fault is diagnosed only from TCP statistics, on published ports as with `--pd`."""

from random import Random

import pytest

from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.util.structs import replace
from tests.monitor.detect.builders import MEMBERS, STORES, Stream

pytestmark = pytest.mark.thorough
ONSET_S = 20
EVERY_SERVER = (*STORES, *MEMBERS)


def diagnose(targets, *, link_ms=0.05, link_loss=0.0, loss=0.0, delay_ms=0.0, work_ms=(0,), seconds=25):
    """Return every (fault, component) shown. `link_*` always applies, and the rest to the targets after `ONSET_S`."""
    random = Random(1)
    pipeline = DiagnosisPipeline()
    shown = set()
    for obs in Stream().run(0, ONSET_S + seconds):
        data = obs.data
        if obs.kind in ("status", "ping"):
            is_affected = obs.src in targets and obs.t >= ONSET_S
            resent = int(random.random() < link_loss + loss * is_affected)
            path_ms = link_ms + delay_ms * is_affected
            rtt_ms = 1 + path_ms + 200 * resent + random.choice(work_ms) * is_affected
            data = {**data, "resent": resent, "path_ms": path_ms, "rtt_ms": rtt_ms}
        if pipeline.feed(replace(obs, data=data)):
            confirmed = [each.diagnosis for each in pipeline.diagnosed if each.incident.is_confirmed]
            shown.update((diagnosis.fault, diagnosis.component) for diagnosis in confirmed)
    return shown


@pytest.mark.parametrize("link", [{}, {"link_ms": 20, "link_loss": 0.01}], ids=["LAN", "VPN"])
@pytest.mark.parametrize(("fault", "effect"), [("loss", {"loss": 0.3}), ("latency", {"delay_ms": 50})])
def test_fault_on_one_path_is_diagnosed(link, fault, effect):
    assert diagnose(["tikv1"], **link, **effect) == {(fault, "tikv1")}


@pytest.mark.parametrize("work_ms", [(0, 35), (0, 35, 300), (50,)])
def test_busy_server_has_an_unknown_cause(work_ms):
    assert diagnose(["tikv1"], work_ms=work_ms) == {("unknown", "tikv1")}


@pytest.mark.parametrize("effect", [{"loss": 0.2}, {"delay_ms": 200}, {"link_loss": 0.02, "seconds": 300}])
def test_trouble_on_the_link_of_the_console_opens_no_incident(effect):
    assert diagnose(EVERY_SERVER, link_ms=20, **effect) == set()


def test_few_retransmissions_do_not_explain_a_stall():
    pipeline, stream = DiagnosisPipeline(), Stream()
    for t in range(30):
        stream.ops = 1000 if t < ONSET_S else 0
        for obs in stream.run(t, t + 1):
            resent = int(obs.src == "pd0" and ONSET_S <= obs.t < ONSET_S + 0.75)
            is_probe = obs.kind in ("status", "ping")
            pipeline.feed(replace(obs, data={**obs.data, "resent": resent, "path_ms": 1}) if is_probe else obs)

    assert [each.diagnosis.fault for each in pipeline.diagnosed] == ["unknown"]
