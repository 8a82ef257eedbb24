"""A transient error is retried visibly, and a persistent one fails once. These tests run in virtual time."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import aiomysql
import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.harness import RunHarness
from console.faults.platform import get_platform
from console.faults.safety.guard_input_reader import GuardInputReader
from console.model.clients.builtin_load import LoadRequest
from console.model.consistency import CheckRequest, Verdict
from console.model.fault import InjectionRequest, Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import OpenError, PlatformError
from console.model.session.session_api import RefusedError
from console.session import lab_opening
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.sim.physics.kernel.kernel import ClusterSpec
from console.suites.cluster.lifecycle import prepare_test
from console.suites.cluster.scenarios import SCENARIOS
from console.suites.runner import TrialError
from console.suites.shell_options import ShellOptions
from console.tidb.sql_pool import SqlSession
from console.tidb.sql_probe import SqlProbe
from console.tikv.pd_client import PdResponse
from console.workloads.consistency.key_space import KeySpace

pytestmark = pytest.mark.thorough
TIMEOUT = PlatformError("host a did not respond", retryable=True)
PD_TIMEOUT = PdResponse("pd0", error="ReadTimeout")
KILL = InjectionRequest("kill", "tikv1")


@pytest.fixture
def fail(monkeypatch: pytest.MonkeyPatch) -> Callable[..., list]:
    """Make a method raise or return `failure` for calls whose arguments contain `match`. Returns the failed calls."""

    def patch(owner: object, name: str, failure: object, *, times: float = 1, skip: int = 0, match: str = "") -> list:
        original = getattr(owner, name)
        calls, failed = [], []

        async def call(*args, **kwargs):
            if match in str(args):
                calls.append(args)
                if skip < len(calls) <= skip + times:
                    failed.append(args)
                    if isinstance(failure, Exception):
                        raise failure
                    return failure
            return await original(*args, **kwargs)

        monkeypatch.setattr(owner, name, call)
        return failed

    return patch


def run(scenario: Callable[..., Awaitable[None]], *, tidb: int = 0) -> list[str]:
    """Run `scenario(session, lab)`, and return the waits in the timeline."""

    async def run_scenario() -> list[str]:
        async with open_virtual_session(1, cluster=ClusterSpec(seed=1, tidb=tidb)) as session:
            await asyncio.sleep(15)
            await scenario(session, session.actor.lab)
            return [each.text for each in session.view().timeline if each.text.startswith("waiting for")]

    return run_in_virtual_time(run_scenario())


async def plan_store_kill(session: Session):
    scenarios = [each for each in SCENARIOS if each.name == "store-kill"]
    return await prepare_test(RunHarness(session, Path()), scenarios, shell=ShellOptions())


@pytest.mark.longest
def test_cluster_test_passes_despite_a_timeout_in_each_step(fail) -> None:
    async def scenario(session, lab) -> None:
        lab.forget_answers()
        fail(get_platform(lab).kinds["kill"], "check_availability", TIMEOUT)
        fail(lab.pd, "request_any", PD_TIMEOUT, match="/config/rules")
        fail(lab.pd_queries, "map_sql_status_ports", TIMEOUT)
        fail(lab.pd, "request_any", PD_TIMEOUT, match="'limit': 1}")  # The write consent looks for any TiDB server.
        fail(lab.pd, "request_member", PD_TIMEOUT, match="/metrics")
        fail(SqlSession, "execute", TimeoutError(), match="SHOW GRANTS")
        test = await plan_store_kill(session)
        assert not test.problem
        assert "check port" in test.report.proxy.server_lines
        fail(KeySpace, "claim", TIMEOUT)
        await test.start(Mock(), confirmed_by="test")
        fail(KeySpace, "create", TIMEOUT)
        fail(lab.pd_queries, "read_placement", TIMEOUT)  # The data check reads it first.
        fail(GuardInputReader, "_look_up_selector", TIMEOUT)
        await test.run(Mock())
        assert [each.verdict for each in test.report.scenarios] == ["PASS"]

    assert [each.removeprefix("waiting for ").partition(":")[0] for each in run(scenario, tidb=2)] == [
        "PD", "the safety checks", "PD", "the cluster", "TiDB", "the workload to start", "request metrics",
        "the data check to start", "the safety checks",
    ]  # fmt: skip


def test_unanswered_preflight_stops_the_plan_instead_of_skipping(fail) -> None:
    async def scenario(session, lab) -> None:
        lab.forget_answers()
        fail(get_platform(lab).kinds["kill"], "check_availability", TIMEOUT, times=math.inf)
        with pytest.raises(TrialError, match="host a did not respond"):
            await plan_store_kill(session)

    assert len(run(scenario)) == 1


@pytest.mark.parametrize("skip", range(5))
def test_data_check_survives_a_pd_timeout_at_any_point_of_its_start(fail, skip: int) -> None:
    async def scenario(session, lab) -> None:
        fail(lab.pd, "request_any", PD_TIMEOUT, match="/members", skip=skip)
        assert (await session.consistency.start(CheckRequest(rate=8))).is_running

    (wait,) = run(scenario, tidb=2)
    assert "failed to get the cluster ID from PD" in wait


@pytest.mark.parametrize("skip", [0, 1], ids=["in the console", "in the client"])
def test_workload_gives_up_on_a_silent_pd(fail, skip: int) -> None:
    async def scenario(session, lab) -> None:
        fail(lab.pd, "request_any", PD_TIMEOUT, match="/members", skip=skip, times=math.inf)
        with pytest.raises(RefusedError, match=r"^failed to get the cluster ID from PD \(pd0: ReadTimeout\)$"):
            await session.builtin_load.start(LoadRequest())

    assert len(run(scenario, tidb=2)) == 1


def test_database_is_recreated_after_a_lost_response(monkeypatch: pytest.MonkeyPatch) -> None:
    execute = SqlSession.execute
    changes = []

    async def lose_first_insert(sql: SqlSession, statement: str, *values: object):
        rows = await execute(sql, statement, *values)
        if " DATABASE " in statement or ".bank VALUES" in statement:
            changes.append(statement.split()[0])
            if changes == ["CREATE", "INSERT"]:
                raise ConnectionResetError
        return rows

    async def scenario(session, _lab) -> None:
        await session.consistency.start(CheckRequest(rate=8))
        await asyncio.sleep(3)
        assert (await session.consistency.stop()).analysis.verdict is Verdict.VALID

    monkeypatch.setattr(SqlSession, "execute", lose_first_insert)
    run(scenario, tidb=2)
    assert changes == ["CREATE", "INSERT", "DROP", "CREATE", "INSERT", "DROP"]


@pytest.mark.parametrize(("error", "logins"), [(aiomysql.OperationalError(1045, "denied"), 1), (TimeoutError(), 2)])
def test_retries_cannot_lock_an_account(fail, error: Exception, logins: int) -> None:
    async def scenario(session, lab) -> None:
        failed = fail(lab, "connect_simulated_sql", error, times=math.inf)
        with pytest.raises(PlatformError, match="failed to query"):
            await SqlProbe(lab, session.settings.sql).check_login()
        assert len(failed) == logins
        with pytest.raises(RefusedError, match="failed to connect to TiDB"):
            await session.consistency.start(CheckRequest())
        assert len(failed) == 2 * logins

    run(scenario, tidb=2)


def test_interrupt_ends_the_retries_of_a_client(fail) -> None:
    async def scenario(session, _lab) -> None:
        failed = fail(KeySpace, "create", TIMEOUT, times=math.inf)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(session.consistency.start(CheckRequest()), 5)
        attempts = len(failed)
        await asyncio.sleep(10)
        assert not session.consistency.is_running
        assert len(failed) == attempts

    run(scenario)


def test_kill_switch_ends_the_retries_of_an_injection(fail) -> None:
    async def scenario(session, lab) -> None:
        fail(lab.pd_queries, "read_placement", TIMEOUT, times=2)
        injecting = asyncio.create_task(session.operations.inject(KILL))
        await asyncio.sleep(1)
        await session.operations.revert_all("test", disarm=False)
        assert (await injecting).code is RefusalCode.DISARMED
        assert not session.actor.injections

    run(scenario)


@pytest.mark.parametrize("times", [1, math.inf])
def test_injection_waits_for_the_placement_rules(fail, times: float) -> None:
    async def scenario(session, lab) -> None:
        fail(lab.pd, "request_any", PD_TIMEOUT, match="/regions/count", times=math.inf)  # A region list would suffice.
        fail(lab.pd, "request_any", PD_TIMEOUT, match="/config/rules", times=times)
        assert isinstance(await session.operations.inject(KILL), Refusal) == (times > 1)

    (wait,) = run(scenario)
    assert "failed to read PD placement rules" in wait


def test_permanent_error_refuses_an_injection_immediately(fail) -> None:
    async def scenario(session, lab) -> None:
        fail(lab, "list_instances", PlatformError("host a rejected login"))
        assert isinstance(await session.operations.inject(KILL), Refusal)

    assert not run(scenario)


def test_fault_type_returns_after_its_startup_preflight_timed_out(fail) -> None:
    async def list_availability() -> list[bool]:
        session = await open_session(Options(sim=True, record=False))
        try:
            fail(get_platform(session.actor.lab).kinds["kill"], "check_availability", TimeoutError(), times=4)
            await session.start()
            states = []
            for seconds in (1, 10):
                await asyncio.sleep(seconds)
                states += [each.availability.ok for each in session.view().faults if each.fault.kind == "kill"]
            return states
        finally:
            await session.close("test finished")

    assert run_in_virtual_time(list_availability()) == [False, True]


def test_only_a_command_that_reports_waits_retries_discovery(monkeypatch: pytest.MonkeyPatch) -> None:
    platform = Mock(find_lab=AsyncMock(side_effect=[TIMEOUT, TIMEOUT, "lab"]))
    monkeypatch.setattr(lab_opening, "choose_platform", lambda _: platform)
    options = Options(address="tiup://lab")
    waits = []

    with pytest.raises(OpenError, match="host a did not respond"):
        run_in_virtual_time(lab_opening.find_wanted_lab(options))
    assert run_in_virtual_time(lab_opening.find_wanted_lab(options, waits.append)) == "lab"
    assert waits == ["waiting for the cluster: host a did not respond"]


async def test_simulator_does_not_advise_a_docker_setting(fail) -> None:
    session = await open_session(Options(sim=True, record=False))
    try:
        lab = session.actor.lab
        fail(lab.engine._transport, "get_api_version", TimeoutError())
        with pytest.raises(PlatformError, match="simulator is short of CPU"):
            await lab.list_instances()
        assert "DOCKER" not in lab.timeout_hint
    finally:
        await session.close("test finished")
