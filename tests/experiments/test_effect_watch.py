"""Test the effects of a fault on stores and connections, from observations to the report."""

from types import SimpleNamespace

import pytest

from console.experiments.criteria import parse_criterion
from console.experiments.effect_watch import EffectWatch
from console.model.cluster import Cluster
from console.model.observation import Observation
from console.monitor.state import fold
from console.reports.run_report import build_connections_section, build_stores_section
from console.util.markdown import render_page
from console.util.safe_output import clean_structure
from tests.monitor.detect.builders import REFUSED_ANSWER, Stream
from tests.support.builders import build_run_measures

INJECTED_AT = 10
REVERTED_AT = 40
REFUSED_LINE = '[2026/01/01] [INFO] ["[health check] check health error"] [store=tikv1:20160] [connection refused]'


def watch_kill(lines, *, regions=12, has_log=True):
    """Return the effects of killing tikv1. `lines` maps each second to a log line of the client, ycsb.

    In `Stream`, each of three stores has 4 leaders and 12 replicas. `regions` is the total that PD reports.
    """
    stream = Stream()
    cluster = Cluster()
    watch = EffectWatch()
    for t in range(50):
        is_dead = INJECTED_AT <= t < REVERTED_AT
        stream.states["tikv1"] = "exited" if is_dead else "running"
        stream.leaders = {"tikv0": 6, "tikv2": 6} if is_dead else {}
        stream.broken = {("tikv1", "status"): REFUSED_ANSWER} if is_dead else {}
        observations = [Observation(t, "ycsb", "line", clean_structure(lines[t]))] if t in lines else []
        observations.append(Observation(t, "pd0", "regions", {"status": 200, "body": {"count": regions}}))
        for obs in (*observations, *stream.run(t, t + 1)):
            cluster = fold(cluster, obs) if has_log or obs.src != "ycsb" else cluster
        watch.add_cluster(cluster, injected=t >= INJECTED_AT, reverted=t >= REVERTED_AT)
    return SimpleNamespace(effects=watch.summarize_effects(INJECTED_AT), intended=("tikv1",))


def evaluate(criterion, run):
    """Return whether the criterion passed, or None if it was not measured."""
    return parse_criterion(criterion).evaluate(build_run_measures((), effects=run.effects)).passed


def test_bursts_of_errors_since_the_injection_are_added_up():
    run = watch_kill(dict.fromkeys((1, 11, 12, 30), REFUSED_LINE))  # Second 1 is before the injection.
    # The last columns are the line count, and the times of the first and last error since the injection.
    assert "| tikv1 | refused | failed at once | 3 | 1.0s | 20.0s |" in render_page(*build_connections_section(run))
    assert evaluate("logged_secrets = 0", run) is True


def test_a_secret_in_the_log_fails_its_criterion():
    run = watch_kill({20: "[2026/01/01] retry with password=hunter2222"})
    assert evaluate("logged_secrets = 0", run) is False


def test_log_criteria_are_not_measured_without_a_log():
    run = watch_kill({}, has_log=False)
    assert "not measured" in render_page(*build_connections_section(run))
    assert evaluate("logged_secrets = 0", run) is None


def test_store_table_shows_down_store_and_redistributed_load():
    text = render_page(*build_stores_section(watch_kill({})))
    assert "| tikv1 | down | 4 → - |" in text  # leaders before → during the fault
    assert "| tikv0 | healthy | 4 → 6 |" in text


@pytest.mark.parametrize(
    ("regions", "spare"), [(12, 0), (16, 2)], ids=["stores hold every region", "stores lack some regions"]
)
def test_store_with_every_region_is_not_a_spare(regions, spare):
    """A store never holds two replicas of a region, so the two survivors are spares only if they lack some regions."""
    assert evaluate(f"spare_stores = {spare}", watch_kill({}, regions=regions)) is True
