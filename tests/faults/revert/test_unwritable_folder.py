"""Test a full or read-only data directory: reverts work, injections are refused, and the problem is reported.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `sessions()` starts a console.
"""

import time
from collections.abc import Callable

import pytest

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.platforms.docker.lab import DockerLab
from console.session.crash_recovery.offline_revert import list_injections, revert_labs
from console.storage import Database
from console.storage.labs import remember_lab
from tests.conftest import SmallDisk
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, Sessions


@pytest.mark.thorough
@pytest.mark.parametrize("break_disk", [SmallDisk.fill, SmallDisk.read_only])
async def test_faults_are_reverted_with_an_unwritable_folder(
    lab_env: LabEnv,
    lab: DockerLab,
    small_disk: SmallDisk,
    sessions: Sessions,
    monkeypatch: pytest.MonkeyPatch,
    break_disk: Callable[[SmallDisk], None],
) -> None:
    """Both `revert` and a newly opened console revert the fault."""
    # Inject a fault with the data directory on a 2 MB tmpfs, then make that unwritable.
    home = small_disk.folder / "state"
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(home))
    db = await Database.open_in(home)
    injector = Injector(Actor(lab, db, Policy("tester", "console x"), clock=time.monotonic, pace=lab_env.pace), home)
    await remember_lab(db, lab.id, lab_env.docker_host, lab_env.project)
    injection = await injector.inject_or_fail("pause", "tikv1")
    await db.close()
    break_disk(small_disk)

    # `revert` works without a console, and reports the write error.
    assert [each.id for each in await list_injections(everything=False)] == [injection.id]
    reverted = await revert_labs(None)
    assert [result.outcome for result in reverted.results] == [Outcome.COMPLETE]
    assert any("failed to write the journal" in why for why in reverted.write_errors)
    assert not (await lab_env.inspect("tikv1"))["State"]["Paused"]

    # The journal still lists the fault. Recreate it for a new console to revert.
    await lab_env.run_docker("pause", lab_env.name("tikv1"))
    session = await sessions(home=home)
    assert session.view().journal, "the header shows the journal error"
    assert any("failed to write the journal" in event.text for event in session.timeline.events)
    assert not (await lab_env.inspect("tikv1"))["State"]["Paused"], "startup reverts the journaled faults"

    refused = await session.operations.inject(InjectionRequest("pause", "tikv2"))
    assert isinstance(refused, Refusal)
    assert refused.code == "NO_JOURNAL", refused
