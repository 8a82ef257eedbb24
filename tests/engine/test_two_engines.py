"""Test a cluster that spans two real engines, one of which is killed during a fault or frozen.

`two` is a cluster with tikv0 on the first engine and tikv1 on the second. `session` is a console connected to both,
with a limit of 2 targets. `SECOND_HOST` lists the second engine's servers.
"""

import asyncio
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.model.fault import Outcome
from console.session.live import Session

from .conftest import ENGINE_URL, explain_no_standins
from .two_engine_session import TIMEOUT_S, inject
from .two_engines import SECOND_HOST, TwoEngineEnv, explain_no_second_engine

pytestmark = [
    pytest.mark.engine,
    pytest.mark.timeout(600),
    pytest.mark.xdist_group("two engines"),
    pytest.mark.thorough,
]


@pytest.fixture(scope="module")
def two() -> Iterator[TwoEngineEnv]:
    """Yield a cluster with tikv0 on the first engine and tikv1 on the second, which is named `b`."""
    if why := explain_no_standins() or explain_no_second_engine():
        pytest.skip(why)
    with tempfile.TemporaryDirectory(prefix="cc2-", ignore_cleanup_errors=True) as folder:  # a short path for sockets
        lab_env = TwoEngineEnv(ENGINE_URL, Path(folder))
        try:
            lab_env.start()
            yield lab_env
        finally:
            lab_env.close()


@pytest.mark.parametrize("kind", ["kill", "partition", "loss", "cpu", "disk-full"])
async def test_kill_switch_reverts_faults_on_both_engines(two: TwoEngineEnv, session: Session, kind: str) -> None:
    """Both faults are active at the same time."""
    for target in ("tikv0", "tikv1"):
        await inject(session, kind, target)
    if kind == "kill":
        assert {two.read_status("tikv0"), two.read_status("tikv1")} == {"exited"}
    results = await session.operations.revert_all("enough", disarm=False)

    assert {r.component: r.outcome for r in results} == dict.fromkeys(("tikv0", "tikv1"), Outcome.COMPLETE), results
    assert {two.read_status("tikv0"), two.read_status("tikv1")} == {"running"}


async def test_fault_is_reverted_when_its_killed_engine_returns(two: TwoEngineEnv, session: Session) -> None:
    """The fault on the other host is reverted immediately, without waiting for the killed engine."""
    for target in ("tikv0", "tikv1"):
        await inject(session, "pause", target)
    two.second.signal(signal.SIGKILL)
    results = {result.component: result for result in await session.operations.revert_all("enough", disarm=False)}
    assert results["tikv0"].outcome == Outcome.COMPLETE, results
    assert results["tikv1"].outcome == Outcome.FAILED, results
    assert "b: " in results["tikv1"].detail  # The error names the engine.
    assert two.read_status("tikv0") == "running"

    # The console retries the failed revert once the engine is back.
    await asyncio.to_thread(two.second.start)
    assert await session.wait_until(lambda: not session.view().active, TIMEOUT_S), session.view().active
    assert two.read_status("tikv1") == "running"


async def test_frozen_engine_leaves_its_containers_unobserved(session: Session, two: TwoEngineEnv) -> None:
    """No incident reports the unobserved containers as down."""
    before = {incident.id for incident in session.view().incidents}

    def read_states() -> set[str]:
        containers = session.view().cluster.instances
        return {containers[name].state if name in containers else "unknown" for name in SECOND_HOST}

    assert await session.wait_until(lambda: read_states() == {"running"}, TIMEOUT_S), "the engine lists nothing"

    two.second.signal(signal.SIGSTOP)
    try:
        assert await session.wait_until(lambda: read_states() == {"unobservable"}, TIMEOUT_S)
        await asyncio.sleep(10)  # time for a false incident to open
        assert not [incident for incident in session.view().incidents if incident.id not in before]
    finally:
        two.second.signal(signal.SIGCONT)
    assert await session.wait_until(lambda: read_states() == {"running"}, TIMEOUT_S)
