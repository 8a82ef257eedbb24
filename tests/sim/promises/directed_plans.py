"""Generates plans that aim at one guarantee each, because random plans rarely exercise those."""

from collections.abc import Iterator
from dataclasses import replace
from random import Random

from .plan import COMMON_FAULTS, USERS, WARM_UP_S, Plan, Setup, Step

# The scenario, whether the proxy has an HTTP health check, and the range of RTOs around the simulator's recovery time.
_BOUNDARIES = (
    ("store-kill", True, (5, 9)),
    ("tidb-pause", False, (8, 30)),  # Some requests hang until the revert.
    ("store-kill", True, (20, 26)),
    ("store-pause", True, (6, 24)),
    ("pd-leader-kill", True, (5, 16)),
    ("tidb-pause", True, (5, 16)),
    ("tidb-partition", False, (8, 30)),
)
PERIOD = 10  # Each type of plan is added to every tenth seed.
LOST_WRITES_PERIOD = 4  # Every fourth test loses writes instead.
SETUP = Setup(
    seed=1,
    members=3,
    stores=3,
    replicas=3,
    zones=0,
    tidb=0,
    has_http_health_check=True,
    traffic="idle",
    has_batch_jobs=False,
    client_timeout_s=None,
    client_backoff_s=1.0,
    limit=1,
    remote_users=("alice",),
    old_users=(),
)


def generate_directed_plans(seed: int) -> Iterator[Plan]:
    rng = Random(f"verdict {seed}")
    if seed % PERIOD == 0:
        yield _generate_test(seed, rng)
    if seed % PERIOD == PERIOD // 2:
        yield _generate_secret_fault(seed, rng)
    if seed % PERIOD == 1:
        yield _generate_quorum_attempt(seed, rng)
    if seed % PERIOD == 3:
        generate_steps = _EARLY_ENDS[seed // PERIOD % len(_EARLY_ENDS)]
        yield Plan(replace(SETUP, seed=seed, limit=3, traffic="steady"), tuple(generate_steps(rng)))


def _generate_test(seed: int, rng: Random) -> Plan:
    """Return an undisturbed test. Consecutive ones cover both sides of each boundary between PASS and FAIL."""
    index = seed // PERIOD
    scenario, has_http_check, rto_range = _BOUNDARIES[index % len(_BOUNDARIES)]
    tidb = 2 if has_http_check else 5  # If few connections hang, the others keep up the throughput.
    setup = replace(SETUP, seed=seed, stores=rng.choice((3, 4)), tidb=tidb, has_http_health_check=has_http_check)
    if index % LOST_WRITES_PERIOD == LOST_WRITES_PERIOD - 1:
        test = Step(WARM_UP_S, "tester", "test", ("--only=store-kill", "--rto=30"))
        return Plan(setup, (test, Step(WARM_UP_S + rng.randint(15, 40), "", "lose-writes")))
    return Plan(setup, (Step(WARM_UP_S, "tester", "test", (f"--only={scenario}", f"--rto={rng.randint(*rto_range)}")),))


def _generate_secret_fault(seed: int, rng: Random) -> Plan:
    look = Step(WARM_UP_S + rng.randint(15, 25), "bob", "look", (rng.choice(("status", "injections")),))
    target, other = rng.sample(range(SETUP.stores), 2)
    inject = Step(WARM_UP_S, "alice", "inject", ("game-master", f"tikv{target}"), 30)
    rival = Step(look.at, "carol", "inject", ("kill", f"tikv{other}"), 5)  # Its refusal must keep the secret too.
    return Plan(replace(SETUP, seed=seed), (inject, look, rival))


def _generate_quorum_attempt(seed: int, rng: Random) -> Plan:
    """Let each user take away one voter, until one too many is gone. The last two users may race."""
    voters = 2 + seed // PERIOD % 4  # odd and even
    role = "tikv" if voters % 2 and rng.random() < 0.5 else "pd"
    counts = {"members": voters} if role == "pd" else {"stores": voters, "replicas": voters}
    times = [WARM_UP_S + 5 * index for index in range((voters + 1) // 2)]
    steps = []
    if len(times) > 1 and rng.random() < 0.7:  # One marker is delayed, so that the other user overtakes it.
        times[-1] = times[-2] + rng.uniform(0, 0.5)
        delay = ("marker-write", "0", "request", "late")
        steps.append(Step(WARM_UP_S, USERS[len(times) - 2], "cut-at-request", delay, rng.uniform(0.3, 1.2)))
    steps += (Step(at, USERS[i], "inject", (rng.choice(COMMON_FAULTS), f"{role}{i}"), 20) for i, at in enumerate(times))
    return Plan(replace(SETUP, seed=seed, limit=3, remote_users=USERS, **counts), tuple(steps))


def _follow_an_experiment(rng: Random) -> Iterator[Step]:
    """Inject a fault between an experiment's own revert and its end."""
    kind = rng.choice(("kill", "pause", "restart"))
    yield Step(WARM_UP_S, "alice", "experiment", (kind, "tikv1"), 90)
    yield Step(WARM_UP_S + rng.randint(60, 90), "bob", "inject", ("pause" if kind == "pause" else "kill", "tikv1"), 120)


def _follow_a_lost_response(rng: Random) -> Iterator[Step]:
    """Inject a fault on a target whose earlier revert has succeeded, but will be retried."""
    words = (rng.choice(("kill", "pause")), "tikv1")
    yield Step(WARM_UP_S, "alice", "inject", words, 10)
    yield Step(WARM_UP_S + 5, "alice", "cut-at-request", ("call", "0", "response", "lost"), rng.randint(220, 250))
    yield Step(WARM_UP_S + 200, "bob", "inject", words, 120)


def _share_a_home(rng: Random) -> Iterator[Step]:
    """Use one data directory on two hosts."""
    other = f"alice@{rng.choice(('older', 'newer'))}"
    yield Step(WARM_UP_S, "alice", "inject", (rng.choice(COMMON_FAULTS), "tikv1", *rng.choice(([], ["--watch"]))), 70)
    yield Step(WARM_UP_S + 6, other, "look", (rng.choice(("status", "injections")),))
    yield Step(WARM_UP_S + 12, other, "inject", ("cpu", "pd1"), 20)
    yield Step(WARM_UP_S + 18, other, "dashboard", ("idle",), 10)
    yield Step(WARM_UP_S + 22, other, rng.choice(("terminate-watchdog", "power-off", "kill-watchdog")))


def _lock_the_database(rng: Random) -> Iterator[Step]:
    """Hold a lock during a fault or its revert. Then another user injects the same fault, which a repeat would end."""
    words = (rng.choice(("kill", "pause")), "tikv1")
    if rng.random() < 0.5:
        yield Step(WARM_UP_S, "alice", "dashboard", ("idle",), 100)
    yield Step(WARM_UP_S + 4, "alice", "inject", words, 60)
    yield Step(WARM_UP_S + 10, "alice", "lock-database", (), rng.choice((45, 120, 120)))
    if rng.random() < 0.6:
        yield Step(WARM_UP_S + rng.randint(11, 50), "alice", "kill-switch")
    yield Step(WARM_UP_S + 110, "bob", "inject", words, 60)


_EARLY_ENDS = (_follow_an_experiment, _share_a_home, _lock_the_database, _follow_a_lost_response)
