"""Test detection and diagnosis together on short streams: gray failures, planned operations and a stalled console.

`stream.run(start, end)` yields observations of a healthy cluster at 1,000 ops/s between those seconds. An entry in
`stream.broken[source, endpoint]` overrides that response.
"""

from collections.abc import Iterable, Iterator
from typing import Any

import pytest

from console.model.observation import Observation
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline

from .builders import OK_ANSWER, REFUSED_ANSWER, STORES, Stream, build_event

SLOW_ANSWER = {"status": 200, "body": "", "rtt_ms": 55.0}  # The baseline is 1ms.


def build_metrics(**more: float) -> dict[str, float]:
    """Return a healthy store's gauges and counter growth for one scrape. `_s` is total seconds, and `_n` a count.

    `more` adds to the append, commit and wait counters, and overrides any other value.
    """
    increments = {
        "append_s": 1.0,
        "append_n": 1000.0,
        "commit_s": 1.2,
        "commit_n": 1000.0,
        "wait_s": 0.1,
        "wait_n": 1000.0,
    }
    counters = {k: v + more.get(k, 0.0) for k, v in increments.items()}
    rest = {k: v for k, v in more.items() if k not in increments}
    return {"process_start_time_seconds": 1.0, "pd_failures": 0.0, "cores": 4.0, "available": 1e9, **counters, **rest}


class ScrapedStream(Stream):
    """A stream with metrics every five seconds, in which `extra` changes those of one store."""

    def __init__(self) -> None:
        super().__init__()
        self.extra: dict[str, dict[str, float]] = {}
        self._counters: dict[str, dict[str, float]] = {n: {} for n in STORES}

    def observe_at(self, t: float) -> Iterator[Observation]:
        yield from super().observe_at(t)
        if t % 5 == 0:
            for name in STORES:
                fresh = build_metrics(**self.extra.get(name, {}))
                total = self._counters[name]
                for key, value in fresh.items():
                    grows = key.endswith(("_s", "_n", "_failures", "_errors")) or key.startswith("net_")
                    total[key] = total.get(key, 0.0) + value if grows else value
                yield Observation(t, name, "metrics", dict(total))


def start_pipeline(stream: Stream, *, healthy_s: float) -> DiagnosisPipeline:
    """Return a pipeline in data-plane mode that has observed a healthy cluster for `healthy_s` seconds."""
    pipeline = DiagnosisPipeline(blind=True)
    feed_all(pipeline, stream.run(0, healthy_s))
    return pipeline


def feed_all(pipeline: DiagnosisPipeline, observations: Iterable[Observation]) -> None:
    for obs in observations:
        pipeline.feed(obs)


def get_only(pipeline: DiagnosisPipeline) -> DiagnosedIncident:
    assert len(pipeline.diagnosed) == 1, [
        (entry.diagnosis.fault, entry.incident.components) for entry in pipeline.diagnosed
    ]
    return pipeline.diagnosed[0]


def get_diagnosis(pipeline: DiagnosisPipeline) -> tuple[str, str]:
    diagnosis = get_only(pipeline).diagnosis
    return diagnosis.fault, diagnosis.component


@pytest.mark.thorough
def test_constant_response_delay_alone_has_an_unknown_cause() -> None:
    stream = ScrapedStream()
    pipeline = start_pipeline(stream, healthy_s=60)

    stream.broken["tikv1", "status"] = SLOW_ANSWER
    stream.ops = 200
    feed_all(pipeline, stream.run(60, 80))

    assert get_diagnosis(pipeline) == ("unknown", "tikv1")
    assert get_only(pipeline).incident.began == pytest.approx(60, abs=1.0)


@pytest.mark.thorough
def test_slow_appends_and_commits_are_diagnosed_as_slow_disk() -> None:
    stream = ScrapedStream()
    pipeline = start_pipeline(stream, healthy_s=60)

    stream.extra["tikv2"] = {"append_s": 150.0, "commit_s": 150.0}  # 150ms more per write
    stream.ops = 300
    feed_all(pipeline, stream.run(60, 80))

    assert get_diagnosis(pipeline) == ("disk-slow", "tikv2")


@pytest.mark.thorough
def test_full_disk_is_diagnosed() -> None:
    """A store checks its disk space only once a minute, so the incident is backdated to the client stall."""
    stream = ScrapedStream()
    pipeline = start_pipeline(stream, healthy_s=60)

    stream.ops = 0
    feed_all(pipeline, stream.run(60, 90))
    stream.extra["tikv0"] = {"available": 0.0}
    feed_all(pipeline, stream.run(90, 120))

    assert get_diagnosis(pipeline) == ("disk-full", "tikv0")
    assert get_only(pipeline).incident.began == pytest.approx(59.5, abs=1.5)


@pytest.mark.thorough
def test_one_store_that_cannot_reach_pd_is_partitioned_from_pd() -> None:
    stream = ScrapedStream()
    pipeline = start_pipeline(stream, healthy_s=40)

    stream.extra["tikv1"] = {"pd_failures": 1.0}
    stream.stopped_beats["tikv1"] = 40.0
    feed_all(pipeline, stream.run(40, 75))

    assert get_diagnosis(pipeline) == ("isolate-pd", "tikv1")


def restart_store(stream: Stream, name: str, t: float, code: str = "0") -> list[Observation]:
    """Return 25s of observations in which a store exits at `t` and starts again 3s later."""
    observations = [build_event(t, "die", name, exitCode=code)]
    stream.states[name] = "exited"
    stream.broken[name, "status"] = REFUSED_ANSWER
    observations += stream.run(t + 0.25, t + 3)
    stream.states[name] = "running"
    del stream.broken[name, "status"]
    return [*observations, build_event(t + 3, "start", name), *stream.run(t + 3.25, t + 25)]


@pytest.mark.thorough
def test_sequential_graceful_restarts_are_a_rolling_restart() -> None:
    stream = Stream()
    pipeline = start_pipeline(stream, healthy_s=30)

    for n, name in enumerate(STORES):
        feed_all(pipeline, restart_store(stream, name, t=30.0 + 25 * n))

    reported = [
        (entry.diagnosis.fault, entry.diagnosis.component, entry.diagnosis.severity) for entry in pipeline.diagnosed
    ]
    assert reported == [("restart", name, "info") for name in STORES]
    assert pipeline.diagnosed[-1].incident.restarted_before == ("tikv0", "tikv1")


@pytest.mark.thorough
def test_port_closed_before_the_exit_event_belongs_to_the_operation() -> None:
    """tikv1 refuses a probe 0.25s before its exit event. That must not interrupt the rolling restart."""
    stream = Stream()
    pipeline = start_pipeline(stream, healthy_s=30)

    feed_all(pipeline, restart_store(stream, "tikv0", t=30.0))
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    feed_all(pipeline, stream.observe_at(54.75))
    del stream.broken["tikv1", "status"]
    feed_all(pipeline, restart_store(stream, "tikv1", t=55.0))

    assert [(entry.diagnosis.fault, entry.incident.restarted_before) for entry in pipeline.diagnosed] == [
        ("restart", ()),
        ("restart", ("tikv0",)),
    ]


@pytest.mark.thorough
def test_sequential_kills_are_not_a_rolling_restart() -> None:
    stream = Stream()
    pipeline = start_pipeline(stream, healthy_s=30)

    for n, name in enumerate(STORES):
        feed_all(pipeline, restart_store(stream, name, t=30.0 + 25 * n, code="137"))  # SIGKILL

    assert len(pipeline.diagnosed) == 3
    assert all(entry.diagnosis.fault == "kill" and not entry.incident.restarted_before for entry in pipeline.diagnosed)


@pytest.mark.thorough
def test_stalled_console_blames_no_component() -> None:
    stream = Stream()
    pipeline = start_pipeline(stream, healthy_s=30)

    # After a 6s stall, all pending requests time out together.
    timeout: dict[str, Any] = {"error": "ReadTimeout", "msg": "", "rtt_ms": 6000.0}
    for member in ("pd0", "pd1", "pd2"):
        feed_all(pipeline, [Observation(36.0, member, kind, timeout) for kind in ("ping", "stores", "members")])
    feed_all(pipeline, [Observation(36.0, store, "status", timeout) for store in STORES])
    feed_all(pipeline, stream.run(36.25, 60))

    assert pipeline.diagnosed == ()


def test_zero_limits_are_diagnosed_as_scheduling_stopped_until_restored() -> None:
    stream = Stream()
    pipeline = start_pipeline(stream, healthy_s=20)

    limits = {"leader-schedule-limit": 4, "region-schedule-limit": 2048, "replica-schedule-limit": 64}

    def observe_config(t: float, values: dict[str, int]) -> Observation:
        return Observation(t, "pd0", "config/schedule", {"status": 200, "body": values})

    feed_all(pipeline, [observe_config(20.0, limits)])
    feed_all(pipeline, stream.run(20.25, 25))

    feed_all(pipeline, [observe_config(25.0, dict.fromkeys(limits, 0))])
    feed_all(pipeline, stream.run(25.25, 30))
    assert get_diagnosis(pipeline) == ("scheduling-stopped", "pd")

    feed_all(pipeline, [observe_config(30.0, limits)])
    feed_all(pipeline, stream.run(30.25, 40))
    assert get_only(pipeline).incident.ended == pytest.approx(30.0, abs=0.5)


@pytest.mark.thorough
@pytest.mark.parametrize(("error", "fault"), [("ConnectTimeout", "flapping"), ("ReadTimeout", "unknown")])
def test_intermittent_port_is_flapping_only_if_connecting_fails(error: str, fault: str) -> None:
    stream = Stream()
    pipeline = start_pipeline(stream, healthy_s=30)

    silent = {"error": error, "msg": "", "rtt_ms": 500.0}
    for turn in range(4):  # 4s down, 5s up
        stream.broken["tikv1", "status"] = silent
        feed_all(pipeline, stream.run(30 + turn * 9, 34 + turn * 9))
        stream.broken["tikv1", "status"] = OK_ANSWER
        feed_all(pipeline, stream.run(34 + turn * 9, 39 + turn * 9))

    assert get_diagnosis(pipeline) == (fault, "tikv1")
