"""Builds container descriptions for the guard."""

from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.tikv.names import guess_role
from console.util.structs import replace

SERVICE_NAMES = ("pd0", "pd1", "pd2", "tikv0", "tikv1", "tikv2", "ycsb")


def build_container(service: str, **more: object) -> InstanceFacts:
    facts = InstanceFacts(
        id=service * 8,
        name=f"lab-{service}-1",
        service=service,
        role=guess_role(service),
        project="lab",
        image="x",
        state="running",
        running=True,
        paused=False,
        exit_code=0,
        oom=False,
        started_at="2026-01-01T00:00:00Z",
        restart_count=0,
        restart_policy="no",
        pid=1,
        labels={ALLOW_LABEL: "true"},
        networks={"lab_chaos": {}},
    )
    return replace(facts, **more)
