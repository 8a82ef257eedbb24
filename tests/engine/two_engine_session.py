"""A session on two engines."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from console.model.component import Role
from console.model.fault import InjectionRequest, Refusal
from console.model.health.component_health import evaluate_components
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.util.structs import replace
from tests.faults.journal_file import stop_watchdog
from tests.support.relaxed_timeouts import relax_deadlines

from .two_engines import TwoEngineEnv

TIMEOUT_S = 120


@pytest_asyncio.fixture
async def session(two: TwoEngineEnv, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Session]:
    relax_deadlines(monkeypatch.setattr)
    opened = await open_session(Options(address=two.address, project=two.project, home=tmp_path))
    await opened.start()
    opened.operations.actor.policy = replace(opened.operations.actor.policy, limit=2)
    assert await opened.wait_until(lambda: is_well(opened), TIMEOUT_S), opened.view().cluster
    yield opened
    await opened.close("the test is over")
    await stop_watchdog(tmp_path / "console.db")


def is_well(session: Session) -> bool:
    cluster = session.view().cluster
    return all(
        len(found := evaluate_components(cluster, r)) == 3 and all(h.well for h in found) for r in (Role.PD, Role.STORE)
    )


async def inject(session: Session, kind: str, target: str) -> None:
    done = await session.operations.inject(InjectionRequest(kind, target, allow_quorum_loss=True))
    assert not isinstance(done, Refusal), done
