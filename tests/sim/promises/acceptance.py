"""After the last step, tests whether the healed lab accepts faults again, before any `revert` has cleaned it up."""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable

from tests.sim.worlds import get_store_states

from .history import Leftover, Probe
from .host import Host, Process, User
from .plan import Plan
from .truth import Truth
from .users import IS_PROBE

STABLE_S = 15.0  # PD has had a heartbeat from every store after this time.
MAX_HEALING_S = 300.0
MAX_REMEDIES = 6  # A refusal names one marker, and a plan can leave several.
REMEDY_ID = re.compile(r"chaos-console revert (\w[\w-]*)")


class Acceptance:
    """Records the unfinished injections and the result of one more `inject` per user. The checkers judge both.

    Args:
        users: The first one has run nothing before. It goes first, because an owner's commands delete stale markers.
    """

    def __init__(self, plan: Plan, host: Host, truth: Truth, users: list[User]) -> None:
        self._host = host
        self._world = truth.world
        self._history = truth.history
        self._users = users
        self._target = _choose_target(plan)

    async def run(self, settle: Callable[[], Awaitable[None]]) -> None:
        """Do nothing while a cause is still active. `settle` waits until the users' processes have finished."""
        newcomer, *others = self._users
        owners = [user for user in others if any(each.user == user.name for each in self._history.requests)]
        for user in (newcomer, *owners):
            if not await self._wait_until_healed():
                return
            if user is not newcomer and await self._record_leftovers(user):
                await settle()  # That command has started a watchdog, if a step had removed it.
                if not await self._wait_until_healed():  # Its revert may have moved the PD leader.
                    return
                await self._record_leftovers(user)
            await self._probe(user)
            await settle()

    async def list_unfinished(self, user: User) -> list[dict]:
        """Return the unfinished injections in a user's own journal."""
        process, _ = await self._run_command(user, "injections", "--json")
        rows = json.loads(process.output.getvalue() or "[]")
        return [row for row in rows if row["containers"]]  # Only the owner's journal has them.

    async def _record_leftovers(self, user: User) -> bool:
        """Return whether there are any. Each is a violation, unless a step has removed the owner's watchdog."""
        at = self._world.now
        rows = await self.list_unfinished(user)
        for row in rows:
            description = f"{row['kind']} on {row['target']} ({row['state']}: {row['note'][:200]})"
            self._history.leftovers.append(Leftover(user.name, at, description))
        return bool(rows)

    async def _wait_until_healed(self) -> bool:
        world = self._world
        deadline = world.now + MAX_HEALING_S
        while world.now < deadline:
            changes = [*(cause.recovered for cause in self._history.causes), *self._history.leader_changes]
            is_stable = all(at + STABLE_S < world.now for at in changes)
            is_replicated = not world.raft.unhealthy and not world.pd.stores.find_regions("pending-peer")
            if is_stable and is_replicated and world.pd.serving_leader and get_store_states(world) == {"Up"}:
                return True
            await asyncio.sleep(5)
        return False

    async def _probe(self, user: User) -> None:
        await self._run_command(user, "arm", "checked")
        probe = await self._inject(user)
        for _ in range(MAX_REMEDIES):
            if not (match := REMEDY_ID.search(probe.errors)):
                return
            probe.marker = match[1]
            # A refusal offers `--forget` only after the fault has expired.
            expires = max(each.asked + each.duration_s for each in self._history.requests if not each.is_probe)
            if f"chaos-console revert {probe.marker} --forget" in probe.errors:
                await self._run_command(user, "revert", probe.marker, "--forget")
            else:
                await asyncio.sleep(max(0.0, expires - self._world.now) + STABLE_S)
            probe = await self._inject(user)

    async def _inject(self, user: User) -> Probe:
        process, code = await self._run_command(user, "inject", "pause", self._target, "--for=1s", "--seed=1")
        probe = Probe(user.name, self._world.now, process.errors.getvalue() if code else "")
        self._history.probes.append(probe)
        return probe

    async def _run_command(self, user: User, *words: str) -> tuple[Process, int]:
        code = self._host.loop.create_future()

        async def run(_process: Process) -> None:
            IS_PROBE.set(True)
            try:
                code.set_result(await self._host.run_command(*words))
            except Exception as error:  # noqa: BLE001 - raised in the simulation's own task
                code.set_exception(error)

        return self._host.start(user, "console", run), await code


def _choose_target(plan: Plan) -> str:
    """Prefer a server that had a fault, because a stale marker conflicts with its own target in every topology."""
    roles = ("tikv", "pd") if plan.setup.members >= 3 else ("tikv",)
    targets = [step.words[1] for step in plan.steps if step.action == "inject" and step.words[1].startswith(roles)]
    return targets[0] if targets else "tikv0"
