"""Injects faults through a session."""

from console.model.fault import Injection, InjectionRequest, Refusal
from console.session.live import Session

from .environment import DEADLINE_S


async def wait_until_observed(session: Session) -> None:
    """Wait until the session has seen the cluster."""
    assert await session.wait_until(lambda: len(session.view().cluster.instances) >= 7, DEADLINE_S), "it saw no cluster"


async def inject_or_fail(session: Session, kind: str, target: str, seconds: float | None = None) -> Injection:
    """Inject a fault and return it; a refusal fails the test."""
    done = await session.operations.inject(InjectionRequest(kind, target, duration_s=seconds))
    assert not isinstance(done, Refusal), done
    return done[0]
