"""Generates plans that aim at one guarantee each, because random plans rarely exercise those."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from random import Random

from .plan import WARM_UP_S, Plan, Setup, Step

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
PERIOD = 10  # Every tenth seed has a cluster test, and another tenth a secret fault.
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
    inject = Step(WARM_UP_S, "alice", "inject", ("game-master", f"tikv{rng.randrange(SETUP.stores)}"), 30)
    return Plan(replace(SETUP, seed=seed), (inject, look))
