"""Test that a container which Compose recreated, with other settings or another image, does not count as stopped."""

from typing import Any

import pytest

from console.model.observation import DOCKER, Observation
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.state import fold_all
from tests.monitor.detect.builders import REFUSED_ANSWER, Stream


def build_event(t: float, action: str, container_id: str, name: str, service: str, **attributes: str) -> Observation:
    labels = {"com.docker.compose.service": service, "com.docker.compose.project": "lab", "name": name, **attributes}
    return Observation(
        t, DOCKER, "event", {"Type": "container", "Action": action, "Actor": {"ID": container_id, "Attributes": labels}}
    )


def build_row(container_id: str, service: str, state: str) -> dict[str, Any]:
    return {"name": f"lab-{service}-1", "service": service, "id": container_id, "state": state, "networks": ["lab"]}


def recreate_container(t: float, service: str, code: str) -> list[Observation]:
    """Return the events of Compose: stop, rename, create, start, destroy."""
    name = f"lab-{service}-1"
    return [
        build_event(t, "kill", "old", name, service, signal="15"),
        build_event(t + 0.1, "die", "old", name, service, exitCode=code),
        build_event(t + 0.1, "stop", "old", name, service),
        build_event(t + 0.2, "rename", "old", f"0123456789ab_{name}", service, oldName=f"/{name}"),
        build_event(t + 0.3, "create", "new", name, service),
        build_event(t + 0.8, "start", "new", name, service),
        build_event(t + 0.9, "destroy", "old", f"0123456789ab_{name}", service),
    ]


def test_recreated_container_replaces_the_old_one() -> None:
    listed = Observation(0.0, DOCKER, "containers", [build_row("old", "ycsb", "running")])
    (container,) = fold_all([listed, *recreate_container(1.0, "ycsb", "137")]).instances.values()
    assert container.id == "new"
    assert container.name == "lab-ycsb-1"
    assert container.state == "running"


@pytest.mark.thorough
@pytest.mark.parametrize(("service", "code"), [("tikv1", "0"), ("tikv1", "137"), ("ycsb", "137"), ("ycsb", "1")])
def test_planned_operation_has_info_severity(service: str, code: str) -> None:
    """A new container ID marks a planned change, even if the old container was killed (137) or failed (1).

    `Stream` yields observations of a healthy cluster, and `stream.broken[source, endpoint]` overrides a response.
    """
    pipeline = DiagnosisPipeline()
    stream = Stream()
    rows = [build_row("old" if name == service else name, name, "running") for name in stream.states]
    stream.broken["docker", "containers"] = rows
    for obs in stream.run(0, 30):
        pipeline.feed(obs)

    # Compose recreates the container. No container list is polled during that second.
    if service != "ycsb":  # The client has no status port.
        stream.broken[service, "status"] = REFUSED_ANSWER
    stream.broken["docker", "containers"] = None
    for obs in sorted([*recreate_container(30.0, service, code), *stream.run(30.1, 31)], key=lambda o: o.t):
        pipeline.feed(obs)

    # The service runs again, under a new container ID.
    stream.broken = {("docker", "containers"): [{**row, "id": "new"} if row["id"] == "old" else row for row in rows]}
    for obs in stream.run(31, 60):
        pipeline.feed(obs)

    (diagnosed,) = pipeline.diagnosed
    assert (diagnosed.diagnosis.fault, diagnosed.diagnosis.component) == ("planned", service)
    assert diagnosed.diagnosis.severity == "info"
    assert diagnosed.incident.ended is not None


def test_restarted_container_does_not_count_as_recreated() -> None:
    listed = Observation(0.0, DOCKER, "containers", [build_row("old", "tikv1", "running")])
    name = "lab-tikv1-1"
    restart = [
        build_event(1, "die", "old", name, "tikv1", exitCode="137"),
        build_event(3, "start", "old", name, "tikv1"),
    ]
    (container,) = fold_all([listed, *restart]).instances.values()
    assert container.recreated_at is None
