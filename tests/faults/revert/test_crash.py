"""Test that the cluster is restored when the console is killed at any injection step.

The seed in each test ID selects the steps and fault types. Set CHAOS_SEED to repeat a run, or CHAOS_CRASH=all to run
every combination.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `sessions()` starts a console.
`shell` runs `chaos-console` commands.

The `wait_until` calls are the assertions. They fail unless the journal shows every fault as reverted, and the cluster
matches its earlier snapshot.
"""

from pathlib import Path

import pytest

from tests.faults.environment import LabEnv
from tests.faults.fixtures import Sessions
from tests.faults.shell import Shell
from tests.support.marks import parametrize_first_quick

from .crash_cases import Case, crash_console, snapshot_cluster, wait_until_restored, wait_until_reverted
from .crashing import CRASH_SEED, draw_crashes


def name_case(case: Case) -> str:
    """Return the test ID of a case, which is (fault type, target role, crash step)."""
    return f"{'-'.join(case)}-seed{CRASH_SEED}"


@pytest.mark.thorough
@pytest.mark.parametrize("case", draw_crashes(count=6), ids=name_case)
async def test_next_start_reverts_the_fault(lab_env: LabEnv, sessions: Sessions, tmp_path: Path, case: Case) -> None:
    """The console is killed at one step without a watchdog; then another is started."""
    shell = Shell(lab_env, tmp_path / "state")
    kind, _role, _step = case
    before = await snapshot_cluster(lab_env, kind)

    await crash_console(lab_env, shell, case, watched=False)
    console = await sessions(record=False)
    await wait_until_reverted(lab_env, shell)
    await console.close("seen")  # so that helpers of the new console do not count as leftovers of the dead one

    await wait_until_restored(lab_env, kind, before)


@parametrize_first_quick("case", draw_crashes(count=2, watched=True), ids=name_case)
async def test_watchdog_reverts_the_fault(lab_env: LabEnv, shell: Shell, case: Case) -> None:
    """The console is killed at one step, and no other is started."""
    kind, _role, step = case
    before = await snapshot_cluster(lab_env, kind)

    await crash_console(lab_env, shell, case, watched=True)

    if step != "intent":  # at that step there is neither a fault nor a watchdog yet
        await wait_until_reverted(lab_env, shell)
    await wait_until_restored(lab_env, kind, before)
