"""Test that no name, label or record can make an ordinary Docker cluster count as a scratch lab.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.

A scratch lab is a disposable cluster that the console created. Only there may a fault destroy data.
"""

import pytest

from console.faults.kind import InjectionSpec
from console.faults.scratch import record as records
from console.faults.scratch.kinds import LyingDisk
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec
from console.platforms.docker import lab as docker_lab
from console.platforms.docker.lab import DockerLab
from console.util.structs import replace
from tests.faults.cases import check_refusal
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector


@pytest.mark.thorough
@pytest.mark.parametrize("kind", [kind for kind, fault in FAULTS.items() if fault.needs_scratch])
async def test_ordinary_lab_refuses_destructive_faults(lab_env: LabEnv, injector: Injector, kind: str) -> None:
    await check_refusal(lab_env, injector, kind, "tikv1", "UNAVAILABLE", "requires a scratch lab")


async def test_destructive_fault_requires_original_scratch_container(
    lab: DockerLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The project and service names match those in a scratch lab's record, but only container IDs count."""
    record = records.ScratchRecord(
        lab.project, "docker", ScratchSpec(), ports={}, programs={}, address="", is_ready=True, instances=("other-id",)
    )
    monkeypatch.setattr(docker_lab, "read_record", lambda _: record)
    assert await lab.find_scratch() is None

    # Record the real container ID of every server except tikv1.
    containers = {instance.service: instance for instance in await lab.list_instances()}
    ids = ["another" if name == "tikv1" else containers[name].id for name in record.spec.server_names]
    without_tikv1 = replace(record, instances=tuple(ids))
    monkeypatch.setattr(docker_lab, "read_record", lambda _: without_tikv1)

    kind = LyingDisk()
    undo = await kind.plan(lab, containers["tikv0"], InjectionSpec("a", params={}, duration_s=1))
    assert undo["lab"] == lab.project
    with pytest.raises(PlatformError, match="not one of the scratch lab's original stores"):
        await kind.plan(lab, containers["tikv1"], InjectionSpec("a", params={}, duration_s=1))
