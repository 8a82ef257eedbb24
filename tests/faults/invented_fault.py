"""Tests the example fault from docs/internals/extending.md.

`test_recipe.py` runs this on a source copy with the fault added.
"""

from console.cli.observation import wait_until_observed
from console.model.fault import InjectionRequest, Outcome
from console.model.incidents.correct_diagnosis import find_answer_word

from .environment import DEADLINE_S, LabEnv
from .fixtures import Sessions


async def test_hangup_stops_store_gracefully_and_is_diagnosed_as_stop(lab_env: LabEnv, sessions: Sessions) -> None:
    session = await sessions(record=False)

    def list_diagnosed() -> list[str]:
        return [verdict.fault for verdict in session.view().verdicts.values() if verdict.component == "tikv1"]

    assert await wait_until_observed(session, DEADLINE_S)
    injected = await session.operations.inject(InjectionRequest("hangup", "tikv1"))
    assert isinstance(injected, tuple), injected
    state = (await lab_env.inspect("tikv1"))["State"]
    assert (state["Status"], state["ExitCode"]) == ("exited", 0)

    assert await session.wait_until(list_diagnosed, DEADLINE_S)
    assert list_diagnosed() == [find_answer_word("hangup")] == ["stop"]

    result = await session.operations.revert(injected[0].id)
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert (await lab_env.inspect("tikv1"))["State"]["Running"]
