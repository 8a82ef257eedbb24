"""Test that the orphan sweep removes only marked resources that have no journal entry.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session. `sessions()` starts a console. `shell` runs `chaos-console` commands.

A helper is a container that holds a fault. `sweep` returns (orphan, removal error) pairs, and spares the injections in
`live_ids` and helpers younger than `HELPER_GRACE_S`. A qdisc orphan carries no injection ID.
"""

from pathlib import Path

import pytest

from console.faults.other_users import helper_owner
from console.faults.platform import Orphan, describe_sweep
from console.model.fault import Injection
from console.monitor.observe.instance_facts import HELPER_LABEL
from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.platforms.docker.engine.project import ComposeProject
from console.platforms.docker.faults import helper, orphans
from console.platforms.docker.lab import DockerLab
from console.storage import Database
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, Sessions
from tests.faults.revert.crash_cases import crash_console
from tests.faults.shell import Shell

HELPER_CASES = [("one-way", "tikv1"), ("bandwidth", "tikv1"), ("disk-full", "tikv1"), ("loss", "pd1")]


async def skip_if_unavailable(injector: Injector, kind: str) -> None:
    availability = (await injector.actor.list_availability())[kind]
    if not availability.ok:
        pytest.skip(f"{kind} cannot work on this engine: {availability.reason}")


async def sweep_leftovers(lab_env: LabEnv, lab: DockerLab) -> list[str]:
    """Return the remaining helpers, and whatever another sweep finds."""
    return [
        *await lab_env.list_helpers(),
        *(str(orphan) for orphan, _ in await orphans.sweep(lab, live_ids=(), skipped_container_ids=())),
    ]


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "target"), HELPER_CASES)
async def test_orphans_are_found_without_a_journal(
    lab_env: LabEnv, lab: DockerLab, injector: Injector, monkeypatch: pytest.MonkeyPatch, kind: str, target: str
) -> None:
    """The helper was killed before cleanup and the database is lost, so only the markers identify its leftovers."""
    await skip_if_unavailable(injector, kind)
    params = {"megabytes": 3.0} if kind == "disk-full" else {}
    before = await lab_env.snapshot_service(target)
    injection = await injector.inject_or_fail(kind, target, duration_s=60, **params)
    helper_ids = (await lab_env.run_docker("ps", "-q", "--filter", f"label={HELPER_LABEL}={injection.id}")).split()
    assert helper_ids
    await lab_env.run_docker("kill", *helper_ids)  # SIGKILL: the helper cannot revert its fault
    await lab_env.run_docker("rm", *helper_ids)

    swept = await orphans.sweep(lab, live_ids=(), skipped_container_ids=())

    assert [orphan.injection or injection.id for orphan, _ in swept] == [injection.id], swept
    assert [error for _, error in swept] == [""]  # no removal error
    assert await sweep_leftovers(lab_env, lab) == []
    assert await lab_env.snapshot_service(target) == before


@pytest.mark.thorough
async def test_sweep_leaves_live_injections_alone(
    lab_env: LabEnv, lab: DockerLab, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Known injections keep their helpers and rules, and so does the lab of another project."""
    await skip_if_unavailable(injector, "one-way")
    monkeypatch.setattr(orphans, "HELPER_GRACE_S", 0.0)
    injection: Injection = await injector.inject_or_fail("one-way", "tikv1", duration_s=60)
    (target,) = injection.targets

    assert await orphans.sweep(lab, live_ids={injection.id}, skipped_container_ids={target.container_id}) == []
    assert await orphans.sweep(lab, live_ids={injection.id}, skipped_container_ids=()) == []
    other = DockerLab("another engine/another", ComposeProject("another", [Engine(find_endpoint(lab_env.docker_host))]))
    assert await orphans.sweep(other, live_ids=(), skipped_container_ids=()) == []
    await other.engine.close()
    (found,) = await orphans.list_orphaned_helpers(lab, ())
    assert found.injection == injection.id, "a helper without a journal entry is an orphan"


@pytest.mark.thorough
async def test_console_sweeps_at_its_start(
    lab_env: LabEnv, shell: Shell, injector: Injector, sessions: Sessions, tmp_path: Path
) -> None:
    """The next console has its own state directory and finds a fault that only the dead one's journal has."""
    await skip_if_unavailable(injector, "one-way")
    before = await lab_env.snapshot_service("tikv1")
    # A console without a watchdog dies once its fault on tikv1 is active.
    await crash_console(lab_env, shell, ("one-way", "store", "verified"), watched=False)
    assert len(await lab_env.list_helpers()) == 1

    session = await sessions(home=tmp_path / "another", record=False)
    reported = "not used by any active injection; removed"
    assert await session.wait_until(lambda: any(reported in e.text for e in session.timeline.events), seconds=30)

    async def has_no_helpers() -> bool:  # the new console briefly runs helpers of its own
        return await lab_env.list_helpers() == []

    await lab_env.wait_until(has_no_helpers, "the end of every helper")
    await lab_env.wait_until(lambda: is_restored(lab_env, before), "its rules gone")


async def is_restored(lab_env: LabEnv, before: object) -> bool:
    return await lab_env.snapshot_service("tikv1") == before


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["one-way", "bandwidth"])
async def test_sweep_leaves_faults_of_another_data_directory_alone(
    lab_env: LabEnv, lab: DockerLab, injector: Injector, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """Two users with separate data directories share an engine. Neither removes the other's unexpired fault."""
    await skip_if_unavailable(injector, kind)
    monkeypatch.setattr(orphans, "HELPER_GRACE_S", 0.0)
    injection = await injector.inject_or_fail(kind, "tikv1", duration_s=60)
    other = DockerLab(lab.id, ComposeProject(lab.project, [Engine(find_endpoint(lab_env.docker_host))]))
    other.folder = tmp_path / "another"

    assert await orphans.sweep(other, live_ids=(), skipped_container_ids=()) == []
    assert await orphans.list_orphans(other, live_ids=(), skipped_container_ids=()) == []
    assert (await lab_env.snapshot_service("tikv1"))["traces"], "the fault is still active"

    # An expired fault is removed, whoever owns it.
    monkeypatch.setattr(helper_owner, "is_expired", lambda labels: True)
    swept = await orphans.sweep(other, live_ids=(), skipped_container_ids=())
    assert {orphan.injection or injection.id for orphan, _ in swept} == {injection.id}
    assert (await lab_env.snapshot_service("tikv1"))["traces"] == []
    await other.engine.close()


async def test_owner_is_known_by_its_folder_lock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The data directory lock is held until the last process closes the database."""
    ours, theirs = tmp_path / "ours", tmp_path / "theirs"
    db = await Database.open(theirs / "console.db")
    labels = helper_owner.build_owner_labels(theirs, seconds=60)
    expired_labels = helper_owner.build_owner_labels(theirs, seconds=-1)

    assert helper_owner.is_owned_elsewhere(labels, ours)
    assert not helper_owner.is_owned_elsewhere(labels, theirs)
    assert not helper_owner.is_owned_elsewhere(expired_labels, ours)
    assert not helper_owner.is_owned_elsewhere({}, ours), "older versions set no owner labels"

    await db.close()
    assert not helper_owner.is_owned_elsewhere(labels, ours), "the owner has exited"

    machine, rest = labels[helper_owner.OWNER_LABEL].split(" ", 1)  # The label is "MACHINE PID DIRECTORY".
    elsewhere = {**labels, helper_owner.OWNER_LABEL: f"{machine}x {rest}"}
    assert helper_owner.is_owned_elsewhere(elsewhere, ours), "a helper from another machine is owned until it expires"
    unused_pid = 999999999
    assert not helper_owner.is_maker_alive({helper_owner.OWNER_LABEL: f"{machine} {unused_pid} "})


@pytest.mark.thorough
async def test_failed_search_is_reported(
    lab_env: LabEnv, lab: DockerLab, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A container that could not be scanned is reported as "unseen" instead of being assumed clean."""
    await skip_if_unavailable(injector, "one-way")

    async def raise_timeout(*_: object) -> str:
        raise EngineError("the helper did not end in time")

    monkeypatch.setattr(helper, "run_once", raise_timeout)
    found = await orphans.sweep(lab, live_ids=(), skipped_container_ids=())
    assert {orphan.what for orphan, _ in found} == {"unseen"}
    assert all("did not end in time" in error for _, error in found)


def test_search_failure_is_reported_once_for_all_targets() -> None:
    helper = Orphan("helper", "c1", "chaos-console-hold-9f", "9f")
    unchecked = [Orphan("unseen", f"c{n}", f"pd{n}", unchecked_reason="no such program") for n in range(3)]

    messages = describe_sweep([(helper, ""), *((orphan, orphan.unchecked_reason) for orphan in unchecked)])

    assert messages == [  # (message, is a problem)
        ("found helper container chaos-console-hold-9f (injection 9f), not used by any active injection; removed",
         False),
        ("fault rules or files may remain in pd0, pd1, pd2, which could not be checked: no such program",
         True),
    ]  # fmt: skip
