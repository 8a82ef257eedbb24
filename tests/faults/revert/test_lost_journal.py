"""Test faults missing from the journal: marked ones are removed, and others are reported until acknowledged.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session. `shell` runs `chaos-console` commands.
"""

import sqlite3
from contextlib import closing
from typing import Any
from unittest.mock import AsyncMock

import pytest

from console.faults.kind import Check
from console.faults.revert import revert_procedure
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionEvent, InjectionState, Outcome
from console.monitor.observe.instance_facts import HELPER_LABEL
from console.platforms.docker import commands as lab_commands
from console.platforms.docker.faults.drift import find_drift
from console.platforms.docker.faults.helper import HELPER_IMAGE, LAB_LABEL
from console.platforms.docker.lab import DockerLab
from console.session.crash_recovery.offline_revert import close_removed_lab
from console.settings import get_state_dir
from console.storage import Database
from console.storage.journal import Journal
from console.storage.labs import remember_lab
from console.util.host_identity import read_boot_clock
from console.util.structs import replace
from tests.faults.environment import SERVICES, LabEnv
from tests.faults.fixtures import KINDS, Injector
from tests.faults.journal_file import kill_watchdog, map_states
from tests.faults.shell import Shell

# These faults leave no marker that links them to the console. They show only as drift from the cluster's normal state.
UNMARKED_KINDS = [
    ("pause", "tikv1", "tikv1 is paused"),
    ("kill", "tikv1", "tikv1 is exited with code 137"),
    ("cpu", "tikv1", "tikv1: CpuQuota is"),
    ("memory", "tikv1", "tikv1: Memory is"),
    ("partition", "tikv1", "tikv1 has no network"),
    ("eviction", "tikv1", "PD is evicting leaders from tikv1"),
]


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "target", "reported"), UNMARKED_KINDS)
async def test_unmarked_drift_is_detected(
    lab_env: LabEnv, lab: DockerLab, injector: Injector, kind: str, target: str, reported: str
) -> None:
    assert await find_drift(lab) == []
    injection = await injector.inject_or_fail(kind, target)
    assert any(reported in message for message in await find_drift(lab)), await find_drift(lab)
    await injector.actor.revert_injections([injection.id])


@pytest.mark.thorough
async def test_permanent_store_limit_is_drift(lab_env: LabEnv, lab: DockerLab) -> None:
    path = f"/pd/api/v1/store/{await lab_env.find_store_id('tikv1')}/limit"
    await lab_env.post("pd0", path, {"type": "add-peer", "rate": 0.1})
    await lab_env.wait_until(lambda: find_drift(lab), "the drift")
    assert "add-peer limit of tikv1 is 0.1, not 15" in str(await find_drift(lab))
    await lab_env.post("pd0", path, {"type": "add-peer", "rate": 15})


@pytest.mark.thorough
async def test_damaged_journal_is_reported_until_acknowledged(lab_env: LabEnv, shell: Shell) -> None:
    """Every command that reads the journal reports the corruption and any drift, until `arm` acknowledges it."""
    injected = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, "--json")
    assert injected.code == ExitCode.OK, injected.err

    # Lose the injection and corrupt the database file.
    kill_watchdog(shell.database)  # while the watchdog has the file open, the console does not replace it
    with sqlite3.connect(shell.database) as db:
        db.execute("DELETE FROM injections")
        db.execute("DELETE FROM steps")
        db.commit()
        db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    db.close()
    with shell.database.open("r+b") as file:
        file.write(bytes(100))  # Erase the SQLite header.

    # Commands report the damage, and new faults are refused.
    for args in (["injections"], ["doctor", "--docker-host", lab_env.docker_host]):
        result = await shell.run(*args)
        assert result.code == ExitCode.CHECK_FAILED, result
        assert "damaged" in result.err + result.out, result
        assert "no active faults" not in result.out
    revert = await shell.run("revert")
    assert revert.code == ExitCode.CHECK_FAILED
    assert "damaged" in revert.err
    assert "tikv1 is paused" in revert.err
    refused = await shell.run("inject", "kill", "tikv2", *shell.cluster_options)
    assert refused.code == ExitCode.REFUSED
    assert "DISARMED" in refused.err

    # The operator reverts the fault manually and acknowledges the damage.
    await lab_env.run_docker("unpause", lab_env.name("tikv1"))
    armed = await shell.run("arm", "looked, and put it back")
    assert armed.code == ExitCode.OK, armed
    assert "acknowledged: the journal was found damaged" in armed.out, armed
    assert (await shell.run("injections")).code == ExitCode.OK


@pytest.mark.thorough
async def test_fault_commands_do_not_check_the_whole_database(lab_env: LabEnv, shell: Shell) -> None:
    """A check would find the damage in a table that they do not use, as `doctor` does."""
    await (await Database.open_in(shell.home)).close()
    with closing(sqlite3.connect(shell.database)) as db:
        (page,) = db.execute("SELECT rootpage FROM sqlite_schema WHERE name='drill_attempts'").fetchone()
    with shell.database.open("r+b") as file:
        file.seek((page - 1) * 4096)
        file.write(bytes(4096))
    inject = ["inject", "pause", "tikv1", *shell.cluster_options]
    for words in ([*inject, "1s", "--watch"], inject, ["injections"], ["revert"]):
        result = await shell.run(*words)
        assert (result.code, "damaged" in result.err) == (0, False), result
    assert "damaged" in (await shell.run("doctor", "--docker-host", lab_env.docker_host)).out


@pytest.mark.thorough
async def test_revert_removes_orphaned_helper(lab_env: LabEnv, lab: DockerLab, shell: Shell) -> None:
    """The console and watchdog are dead, and the journal has no entry for the helper."""
    db = await Database.open_in(shell.home)
    await remember_lab(db, lab.id, lab_env.docker_host, lab_env.project)
    await db.close()
    labels = ["--label", f"{HELPER_LABEL}=dead", "--label", f"{LAB_LABEL}={lab.id}"]
    await lab_env.run_docker(
        "run", "-d", "--name", "chaos-console-hold-dead", *labels, HELPER_IMAGE, "no-such-command", code=None
    )

    async def has_ended() -> bool:
        return not (await lab_env.inspect_named("chaos-console-hold-dead"))["State"]["Running"]

    await lab_env.wait_until(has_ended, "its end")
    result = await shell.run("revert")
    assert result.code == ExitCode.OK, result
    assert "helper container chaos-console-hold-dead" in result.out, result
    assert await lab_env.list_helpers() == []


@pytest.mark.thorough
@pytest.mark.parametrize("event", [InjectionEvent.NOT_RECOVERED, InjectionEvent.REVERT_FAILED])
async def test_removed_container_does_not_block_injections(
    lab_env: LabEnv, injector: Injector, event: InjectionEvent
) -> None:
    """If somebody removed the container, its failed revert no longer blocks other injections."""
    injection = await injector.inject_or_fail("pause", "tikv1")
    await injector.actor.journal.transition(injection, event, "it did not come back")
    await lab_env.run_docker("rm", "-f", lab_env.name("tikv1"))
    await injector.inject_or_fail("pause", "tikv2")
    assert map_states(injector.database)[injection.id] == "gone-with-target"


async def open_default_database(lab_env: LabEnv, lab: DockerLab) -> Database:
    """Open the database that `down` reads, which is temporary in tests. `injector` has a separate one."""
    db = await Database.open_in(get_state_dir())
    await remember_lab(db, lab.id, lab_env.docker_host, lab_env.project)
    return db


async def fail_verification(*_: Any) -> list[Check]:
    return [Check(ok=False, message="it died again")]


@pytest.mark.thorough
async def test_down_closes_unreverted_injections(
    lab_env: LabEnv, lab: DockerLab, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Faults that could not be reverted end with the lab."""
    db = await open_default_database(lab_env, lab)
    journal = Journal(db, lab.id)
    injection = await injector.inject_or_fail("pause", "tikv1")
    await journal.begin(injection)

    async def remove_containers(*_: str) -> Any:
        await lab_env.run_docker("rm", "-f", *map(lab_env.name, SERVICES))
        yield "removed"

    monkeypatch.setenv("DOCKER_HOST", lab_env.docker_host)
    monkeypatch.setattr(type(KINDS["pause"]), "verify", fail_verification)
    monkeypatch.setattr("console.platforms.docker.commands.run_compose", remove_containers)
    monkeypatch.setattr("console.platforms.docker.commands._require_own_project", AsyncMock())  # `up` did not start it.

    exit_code = await lab_commands._remove_lab(lab_env.project, volumes=False)

    assert exit_code == 0
    assert [each.state for each in await journal.list_recent()] == [InjectionState.GONE]
    await db.close()


@pytest.mark.thorough
async def test_pd_eviction_outlives_its_container(lab_env: LabEnv, lab: DockerLab, injector: Injector) -> None:
    """An eviction is stored in PD's data, so it ends only if the lab is removed with its volumes."""
    db = await open_default_database(lab_env, lab)
    injection = await injector.inject_or_fail("eviction", "tikv1")
    await Journal(db, lab.id).begin(injection)
    await db.close()
    await lab_env.run_docker("rm", "-f", lab_env.name("tikv1"))

    still_active = await close_removed_lab(lab_env.project, with_data=False)
    assert [each.id for each in still_active] == [injection.id]

    still_active = await close_removed_lab(lab_env.project, with_data=True)
    assert still_active == []


@pytest.mark.thorough
async def test_injection_is_not_reverted_while_a_call_may_apply(
    injector: Injector, lab: DockerLab, lab_env: LabEnv, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The inject call may take effect for another 60s, so a partial revert stays `reverting` and is retried."""
    injection = await injector.inject_or_fail("pause", "tikv1")
    late = replace(injection, state=InjectionState.APPLYING, pending_until_boot=read_boot_clock() + 60)

    with monkeypatch.context() as patch:
        patch.setattr(type(KINDS["pause"]), "verify", fail_verification)
        result = await revert_procedure.revert_one(lab, injector.actor.journal, late, pace=lab_env.pace)
    assert result.outcome == Outcome.PARTIAL
    assert map_states(injector.database)[injection.id] == "reverting"


async def test_a_damaged_journal_keeps_the_console_disarmed_during_a_refresh(
    injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The guard may read the state whenever a refresh waits for the database."""
    actor = injector.actor
    was_disarmed = []
    await actor.db.execute("INSERT INTO damages VALUES (0, '', 'file is not a database', '')")
    await actor.refresh()
    fetch_rows = actor.db.fetch_rows

    async def record_and_fetch(*arguments: Any) -> Any:
        was_disarmed.append("damaged" in actor.disarmed)
        return await fetch_rows(*arguments)

    monkeypatch.setattr(actor.db, "fetch_rows", record_and_fetch)
    await actor.refresh()
    assert set(was_disarmed) == {True}
