"""Test that a pause is retried if runc times out on a busy host, but not after other errors."""

import pytest

from console.platforms.docker.engine import Engine, EngineError, find_endpoint

FREEZE_TIMEOUT_ERROR = "Cannot pause container c: OCI runtime pause failed: unable to freeze: unknown"


def build_engine(refusals: list[str], calls: list[str]) -> Engine:
    """Build an engine that fails once for each text in `refusals` and then succeeds. It logs commands in `calls`."""
    engine = Engine(find_endpoint("unix:///nowhere"))

    async def answer(command: str, container: str) -> None:
        calls.append(f"{command} {container}")
        if refusals:
            raise EngineError(refusals.pop(0))

    engine._transport.send_command = answer  # type: ignore[method-assign]
    return engine


async def test_abandoned_pause_is_retried() -> None:
    calls: list[str] = []
    await build_engine([FREEZE_TIMEOUT_ERROR, FREEZE_TIMEOUT_ERROR], calls).pause("c")
    assert calls == ["pause c"] * 3


@pytest.mark.parametrize(
    ("refusals", "tries"),
    [([FREEZE_TIMEOUT_ERROR] * 9, 3), (["No such container: c"], 1)],
    ids=["at most three tries", "no retry"],
)
async def test_pause_retries_are_bounded_and_stop_at_other_refusals(refusals: list[str], tries: int) -> None:
    calls: list[str] = []
    with pytest.raises(EngineError, match=refusals[0][:20]):
        await build_engine(refusals, calls).pause("c")
    assert len(calls) == tries
