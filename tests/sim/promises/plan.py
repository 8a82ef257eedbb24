"""Turns a seed into a cluster, its clients and users, and a list of timed steps. A plan is plain data."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from random import Random

from console.sim.evaluate.staged_faults import STAGED_FAULTS

WARM_UP_S = 40.0  # No step is earlier.
USERS = ("alice", "bob", "carol")
FAULTS = (
    *(f"{name} {params}".strip() for name, fault in STAGED_FAULTS.items() if fault.effect for params in fault.variants),
    "game-master",
)
COMMON_FAULTS = ("kill", "pause", "partition")
FAILURES = ("crash", "freeze", "cut")
SQL_OUTAGES = ("WRITE_CONFLICT", "NO_SUCH_TABLE", "READ_ONLY", "hang", "gradual-hang", "logins")
APP_OUTAGES = ("revoke-privilege", "rename-table", "rotate-password", "lock-rows")
HARMLESS_APP_EVENTS = ("stop", "break-one-query")
BUSY_APPS = ("tracking", "billing", "mailer")
APPS_SHARE = 0.3  # of the seeds that have TiDB, and neither a dashboard nor a test
LINKS = ("slow", "lossy", "cut")
SCENARIOS = ("store-kill", "store-pause", "pd-leader-kill", "tidb-kill", "tidb-pause", "tidb-partition", "zone-kill")
# How often each action is chosen. A seed leaves some out entirely, which makes rare combinations of the others likely.
WEIGHTS = {
    "inject": 6,
    "compete": 3,
    "inject_after_failure": 3,
    "revert": 2,
    "look": 1,
    "dashboard": 0.5,
    "fail": 3,
    "link": 2,
    "crash": 1,
    "abandon": 1.5,
    "delay_injection": 2,
    "interrupt_revert": 2,
}


@dataclass(frozen=True)
class Setup:
    seed: int
    members: int
    stores: int
    replicas: int
    zones: int
    tidb: int
    has_http_health_check: bool
    traffic: str  # steady, bursty or idle
    has_batch_jobs: bool
    client_timeout_s: float | None
    client_backoff_s: float
    limit: int  # `safety.limit`
    remote_users: tuple[str, ...]  # They reach one address of each server, over a link that can fail.
    old_users: tuple[str, ...]  # They write the markers of 0.10.0.
    other_apps: tuple[str, ...] = ()  # They run beside the shop.

    def list_servers(self) -> list[str]:
        counts = {"tikv": self.stores, "pd": self.members, "tidb": self.tidb}
        return [f"{role}{number}" for role, count in counts.items() for number in range(count)]


@dataclass(frozen=True)
class Step:
    at: float
    user: str  # empty for a failure that nobody injected
    action: str
    words: tuple[str, ...] = ()
    seconds: float = 0.0

    def __str__(self) -> str:
        duration = f"for {self.seconds:g}s" if self.seconds else ""
        return " ".join(filter(None, (f"{self.at:6.1f}s", f"{self.user or '-':6}", self.action, *self.words, duration)))


@dataclass(frozen=True)
class Plan:
    setup: Setup
    steps: tuple[Step, ...]

    def __str__(self) -> str:
        return "\n".join(map(str, (self.setup, *self.steps)))


def generate_plan(seed: int) -> Plan:
    from .mishaps import add_mishap  # It imports this module.

    plan = add_mishap(_generate_base_plan(seed), Random(f"mishap {seed}"))
    return _add_apps(plan, Random(f"apps {seed}"))


def _add_apps(plan: Plan, rng: Random) -> Plan:
    """Sometimes add apps, events that affect them, and a dashboard. A plan that already watches clients is kept."""
    is_watched = any(step.action in ("dashboard", "test") or "--watch" in step.words for step in plan.steps)
    if not plan.setup.tidb or is_watched or rng.random() > APPS_SHARE:
        return plan
    apps = rng.sample(BUSY_APPS, rng.randint(2, 3))
    opened = WARM_UP_S + rng.choice((0, 200))  # during the other steps, or usually after them
    steps = [Step(opened, "oncall", "dashboard", (rng.choice(("busy", "idle")),), 90)]
    events = (APP_OUTAGES, HARMLESS_APP_EVENTS, (*APP_OUTAGES, *HARMLESS_APP_EVENTS))
    for app, choices in zip(apps, events, strict=False):
        words = (rng.choice(choices), app)
        steps.append(Step(opened + rng.randint(5, 35), "", "app-event", words, rng.choice((5, 25, 40, 40))))
    setup = replace(plan.setup, other_apps=(*apps, "cron"))
    return Plan(setup, tuple(sorted((*plan.steps, *steps), key=lambda step: step.at)))


def _generate_base_plan(seed: int) -> Plan:
    rng = Random(seed)
    users = USERS[: rng.choice((1, 2, 2, 3))]
    setup = _generate_setup(seed, rng, users)
    steps = _StepGenerator(rng, setup, users).generate()
    if setup.tidb and setup.traffic != "idle":
        steps += _generate_sql_outage(Random(f"sql {seed}"))
    return Plan(setup, tuple(sorted(steps, key=lambda step: step.at)))


def _generate_sql_outage(rng: Random) -> list[Step]:
    """Sometimes break the app's SQL, before or after a user of its own has opened a dashboard."""
    if rng.random() > 0.3:
        return []
    began = WARM_UP_S + rng.randint(0, 40)
    seconds = rng.choice((15, 30, 50))
    opened = rng.choice((WARM_UP_S, WARM_UP_S, began))
    return [
        Step(began, "", "sql-outage", (rng.choice(SQL_OUTAGES),), seconds),
        Step(opened, "oncall", "dashboard", (rng.choice(("busy", "idle")),), began - opened + seconds + 20),
    ]


def _generate_setup(seed: int, rng: Random, users: tuple[str, ...]) -> Setup:
    stores = rng.choice((3, 3, 3, 4, 5, 6))
    return Setup(
        seed=seed,
        members=rng.choice((1, 3, 3, 3, 3, 5)),
        stores=stores,
        replicas=rng.choice((3, 5)) if stores >= 5 else 3,
        zones=rng.choice((0, 3)),
        tidb=rng.choice((0, 0, 1, 2)),
        has_http_health_check=rng.random() < 0.5,
        traffic=rng.choice(("steady", "steady", "bursty", "idle")),
        has_batch_jobs=rng.random() < 0.3,
        client_timeout_s=rng.choice((None, 2.0, 10.0)),
        client_backoff_s=rng.choice((0.1, 1.0, 5.0)),
        limit=rng.choice((1, 3)),
        remote_users=tuple(user for user in users if rng.random() < 0.6),
        old_users=tuple(user for user in users if rng.random() < 0.3),
    )


class _StepGenerator:
    def __init__(self, rng: Random, setup: Setup, users: tuple[str, ...]) -> None:
        self._rng = rng
        self._setup = setup
        self._users = users
        self._faults = rng.sample(FAULTS, rng.randint(1, 6))
        # Quorum is lost only if several servers of one role fail.
        role = rng.choice(("tikv", "tikv", "tikv", "pd", ""))
        self._targets = [name for name in setup.list_servers() if name.startswith(role)]
        self._at = WARM_UP_S

    def generate(self) -> list[Step]:
        rng = self._rng
        actions = [action for action in WEIGHTS if rng.random() < (0.9 if action == "inject" else 0.5)] or ["look"]
        steps = []
        if self._setup.tidb and rng.random() < 0.1:
            steps += self._test()
        elif rng.random() < 0.2:
            steps += self._dashboard(self._users[0])
            self._at += rng.uniform(1, 20)
            if rng.random() < 0.5:
                steps += self._link(self._users[0])
        for action in rng.choices(actions, [WEIGHTS[action] for action in actions], k=rng.randint(2, 7)):
            steps += getattr(self, f"_{action}")(rng.choice(self._users))
            self._at += rng.choice((0, rng.uniform(0, 2), rng.uniform(2, 8), rng.uniform(8, 25)))
        return steps

    def _step(self, user: str, action: str, *words: str, seconds: float = 0.0) -> Step:
        return Step(round(self._at, 1), user, action, words, round(seconds))

    def _inject(self, user: str, target: str = "", faults: Sequence[str] = ()) -> list[Step]:
        rng = self._rng
        kind, *options = rng.choice(faults or self._faults).split()
        target = "random" if kind == "game-master" else target or rng.choice(self._targets)
        if self._setup.zones and kind in ("kill", "pause", "partition") and rng.random() < 0.25:
            target = f"zone:zone-{rng.choice('abc')}"
            options.append("--exceed-limit")
        if rng.random() < 0.05:
            options.append("--allow-quorum-loss")
        return [self._step(user, "inject", kind, target, *options, seconds=rng.choice((5, 20, 40, 60)))]

    def _compete(self, user: str) -> list[Step]:
        """Let two users inject at once, or before monitoring shows the first fault."""
        rng = self._rng
        first, second = rng.sample(self._targets if len(self._targets) > 1 else self._setup.list_servers(), 2)
        faults = rng.choice((self._faults, COMMON_FAULTS))
        steps = self._inject(user, first, faults)
        self._at += rng.choice((0, 0, rng.uniform(0, 8)))
        return steps + self._inject(self._choose_other(user), second, faults)

    def _inject_after_failure(self, user: str) -> list[Step]:
        """Inject before PD can report a failure."""
        steps = self._fail(user)
        self._at += self._rng.uniform(0, 8)
        return steps + self._inject(user)

    def _choose_other(self, user: str) -> str:
        return self._rng.choice([other for other in self._users if other != user] or [user])

    def _revert(self, user: str) -> list[Step]:
        return [self._step(user, *self._rng.choice((["revert"], ["revert", "--keep-armed"], ["revert-last"])))]

    def _look(self, user: str) -> list[Step]:
        return [self._step(user, "look", self._rng.choice(("status", "injections")))]

    def _fail(self, _user: str) -> list[Step]:
        """Fail one server, or up to three hosts. The servers of a host have the same number."""
        rng = self._rng
        servers = [rng.choice(self._targets)]
        if rng.random() < 0.3:
            hosts = rng.sample("012", rng.choice((1, 1, 2, 3)))
            servers = [name for name in self._setup.list_servers() if name[-1] in hosts]
        return [self._step("", "fail", rng.choice(FAILURES), *servers, seconds=rng.uniform(3, 60))]

    def _link(self, user: str) -> list[Step]:
        if user not in self._setup.remote_users:
            return []
        return [self._step(user, "link", self._rng.choice(LINKS), seconds=self._rng.uniform(2, 40))]

    def _crash(self, user: str) -> list[Step]:
        return [self._step(user, "crash")]

    def _abandon(self, user: str) -> list[Step]:
        """Inject a fault and lose the user's whole machine. Sometimes the timer is lost too. Then someone else acts."""
        rng = self._rng
        steps = self._inject(user)
        self._at += rng.uniform(0, 6)
        steps.append(self._step(user, "power-off"))
        if rng.random() < 0.6:
            steps.append(self._step("", "lose-timers"))
        self._at += rng.choice((0, 200, 200))
        return steps + rng.choice((self._look, self._inject, self._revert))(self._choose_other(user))

    def _delay_injection(self, user: str) -> list[Step]:
        """Let a fault take effect after its call has timed out, shortly after someone has asked for another."""
        rng = self._rng
        delay_s = rng.uniform(15, 90)
        steps = [self._step(user, "delay-next-call", seconds=delay_s), *self._inject(user)]
        self._at += delay_s - rng.uniform(0, 12)
        return steps + self._inject(rng.choice((user, *self._users)))

    def _interrupt_revert(self, user: str) -> list[Step]:
        """Cut the link in the middle of a revert by the user, the console or the watchdog."""
        rng = self._rng
        if user not in self._setup.remote_users:
            return []
        steps = self._inject(user)
        self._at += 3
        steps.append(self._step(user, "cut-next-call", seconds=rng.uniform(5, 90)))
        return steps + rng.choice(([], self._revert(user)))

    def _dashboard(self, user: str) -> list[Step]:
        return [self._step(user, "dashboard", self._rng.choice(("busy", "idle")), seconds=self._rng.uniform(15, 75))]

    def _test(self) -> list[Step]:
        rng = self._rng
        options = [f"--only={rng.choice(SCENARIOS)}", f"--rto={rng.choice((6, 30, 30))}"]
        options += rng.choice(([], ["--client-timeout=5s"], ["--client-timeout=45s"]))
        steps = [self._step("tester", "test", *options)]
        self._at += rng.uniform(30, 60)
        if rng.random() < 0.5:
            steps.append(self._step("", "lose-writes"))
        self._at += rng.choice((0, 400))  # The other steps disturb the test, or follow it.
        return steps
