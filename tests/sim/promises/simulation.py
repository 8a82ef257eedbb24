"""Runs one plan, and returns its history. This changes the process for good, so `run_plans` forks for each."""

import asyncio
import gc
import logging
import math
import os
import traceback
from pathlib import Path

from console.model.platform import PlatformError
from console.monitor.observe.supervised_source import SourceError
from console.sim.physics.kernel.kernel import REGIONS_A_STORE, ClusterSpec
from console.sim.physics.sql.layer import SQL_ENDPOINT
from console.sim.physics.world import World

from .acceptance import Acceptance
from .apps import AppEvents
from .clients import AppClients, install_console_clients
from .failures import Failures
from .history import History
from .host import Host, User
from .invariants import check_healed, check_invariants
from .lab import SharedPlatform
from .link import Link
from .link_steps import LinkSteps
from .network import Network
from .plan import WARM_UP_S, Plan, Setup, Step
from .process_steps import ProcessSteps
from .sql_outages import SqlOutages
from .truth import Truth
from .users import Users
from .verdicts import time_requests

MAX_WAIT_S = 1200.0  # for the last console or watchdog to exit
# For the watchdog to close everything: a retry within 60s, 120s for an unanswered call, a grace period of 30s, another
# retry, and its verification.
SETTLING_S = 300.0
LONG_WAIT_S = 60.0
OVERDUE_S = 50.0  # more than `check_expiry` allows, including the grace period of a shutdown
HEALING_S = 150.0
HEALING_SAMPLE = 4  # Only every fourth seed waits for that, because it tests the simulator and not the console.


def simulate(plan: Plan, folder: Path) -> History:
    gc.disable()  # Collecting the tasks of a killed process would run their cleanup.
    history = History()
    world = World(_build_spec(plan.setup))
    if plan.setup.traffic == "idle" and not plan.setup.tidb:
        world.calls.remove(world.load.container, force=True)
    world.advance(WARM_UP_S)
    host = Host(world, history)
    Network(world, history).install(host.loop)
    host.install()
    platform = SharedPlatform(Truth(world, history))
    platform.install()
    install_console_clients()
    _write_config(plan.setup, folder / "console.toml")
    _record_errors(history)

    with time_requests(history.client_requests, history.check_requests):
        try:
            host.loop.run_until_complete(_Simulation(plan, host, platform, folder).run())
        except Exception:  # noqa: BLE001 - reported like any other violation, so that the plan is shortened
            history.errors.append(traceback.format_exc())
    history.ended = world.now
    return history


class _Simulation:
    def __init__(self, plan: Plan, host: Host, platform: SharedPlatform, folder: Path) -> None:
        self._plan = plan
        self._host = host
        self._world = platform.truth.world
        self._history = platform.truth.history
        self._failures = Failures(platform)
        self._sql_outages = SqlOutages(self._world, self._history)
        self._app_events = AppEvents(self._world, self._history)
        self._actions = Users(host, self._history)
        self._link_steps = LinkSteps(host.loop, self._history)
        self._process_steps = ProcessSteps(host, self._history, self._actions)
        self._is_sampled = plan.setup.seed % HEALING_SAMPLE == 0
        self._users = {}
        for name in sorted({step.user for step in plan.steps} - {""}):
            link = Link(self._world.kernel.chance(name))
            is_remote, is_old = name in plan.setup.remote_users, name in plan.setup.old_users
            account, _, machine = name.partition("@")  # `alice@older` shares the home directory of `alice`.
            self._users[name] = User(name, folder / account, link, is_remote, is_old, machine)
        link = Link(self._world.kernel.chance("newcomer"))
        newcomer = User("newcomer", folder / "newcomer", link, is_remote=False, is_old=False)
        self._acceptance = Acceptance(plan, host, platform.truth, [newcomer, *self._users.values()])

    async def run(self) -> None:
        self._actions.record_requests()
        self._process_steps.install()
        clients = asyncio.create_task(self._run_clients())
        await asyncio.gather(*map(self._run_step, self._plan.steps))
        await self._settle()
        clients.cancel()
        if self._should_probe():
            await self._acceptance.run(self._settle)
        await self._wait_for_processes()

        for user in self._users.values():
            await self._actions.revert(user, Step(self._world.now, user.name, "revert"))
            await self._wait_for_processes()
        if self._is_sampled and all(cause.ended < self._world.now for cause in self._history.causes):
            await asyncio.sleep(HEALING_S)
            check_healed(self._world)

    async def _run_step(self, step: Step) -> None:
        await asyncio.sleep(step.at - WARM_UP_S)
        action = step.action.replace("-", "_")
        if step.user:
            owner = next(
                each for each in (self._actions, self._link_steps, self._process_steps) if hasattr(each, action)
            )
            await getattr(owner, action)(self._users[step.user], step)
        elif action == "sql_outage":
            await self._sql_outages.run(step)
        elif action == "app_event":
            await self._app_events.run(step)
        else:
            await getattr(self._failures, action)(step)
        check_invariants(self._world)

    def _should_probe(self) -> bool:
        history = self._history
        mishaps = (history.bad_links, history.watchdog_losses, history.suspensions, history.crash_periods)
        return bool(history.requests) and (self._is_sampled or any(mishaps) or bool(history.database_locks))

    async def _settle(self) -> None:
        """Wait until the links are up, and every process has exited or has had the time to finish its work."""
        steps_ended = self._world.now
        while self._host.list_running() or self._world.now < max(
            self._find_link_recovery(), self._find_last_deadline()
        ):
            recovered = [cause.recovered for cause in self._history.causes if cause.recovered < math.inf]
            expiries = [each.asked + each.duration_s for each in self._history.requests]
            quiet_s = self._world.now - max(steps_ended, self._find_link_recovery(), *recovered, *expiries)
            if quiet_s > (MAX_WAIT_S if self._has_console() else SETTLING_S):
                break
            await self._wait_a_moment()
        for user in self._users.values():  # A trigger that is still waiting must not disturb the checks that follow.
            user.link.trigger = user.link.on_next_call = None
        self._process_steps.cancel_triggers()

    def _find_last_deadline(self) -> float:
        """Return when every active fault is overdue. Before that, the cleanup would hide that nothing reverts it."""
        active = [cause for cause in self._history.causes if cause.request and cause.ended == math.inf]
        return max((cause.began + cause.request.duration_s + OVERDUE_S for cause in active), default=0.0)

    async def _wait_for_processes(self) -> None:
        """Wait until every process has exited. Only a watchdog with an unfinished injection may stay."""
        deadline = self._world.now + MAX_WAIT_S
        while self._host.list_running() and self._world.now < deadline:
            await self._wait_a_moment()
        for process in self._host.list_running():
            has_work = process.name == "watchdog" and await self._acceptance.list_unfinished(process.user)
            assert has_work, f"a {process.name} of {process.user.name} never exited"

    async def _wait_a_moment(self) -> None:
        is_long_cut = self._find_link_recovery() - self._world.now > LONG_WAIT_S
        await asyncio.sleep(LONG_WAIT_S if is_long_cut else 2)
        check_invariants(self._world)

    def _find_link_recovery(self) -> float:
        return max((link.ended for link in self._history.bad_links), default=0.0)

    def _has_console(self) -> bool:
        return any(process.name == "console" for process in self._host.list_running())

    async def _run_clients(self) -> None:
        if self._plan.setup.tidb:
            await AppClients(self._world, self._plan.setup, self._app_events, self._history, self._has_console).run()


def _build_spec(setup: Setup) -> ClusterSpec:
    return ClusterSpec(
        seed=setup.seed,
        members=setup.members,
        stores=setup.stores,
        replicas=setup.replicas,
        zones=setup.zones,
        regions=REGIONS_A_STORE * setup.stores,
        tidb=setup.tidb,
        has_http_health_check=setup.has_http_health_check,
        target=None if setup.traffic == "bursty" else 3000,
    )


def _write_config(setup: Setup, path: Path) -> None:
    sql = f'[sql]\naddress = "{SQL_ENDPOINT}"\n[load]\nrate = 12\n' if setup.tidb else ""
    path.write_text(f'[safety]\nlimit = {setup.limit}\n[diagnose]\nauto = "rules"\n{sql}')
    os.environ["CHAOS_CONSOLE_CONFIG"] = str(path)


def _record_errors(history: History) -> None:
    """Record every exception that reaches the event loop or the log, except those for a silent cluster."""

    class Recorder(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if record.exc_info and not isinstance(record.exc_info[1], PlatformError | SourceError):
                history.errors.append(self.format(record))

    logging.getLogger().addHandler(Recorder())
