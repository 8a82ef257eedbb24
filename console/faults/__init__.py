"""Injects faults and reverts them, including after a crash.

Input is an `InjectionRequest`. Output is a `Refusal`, or one `Injection` per target. A request passes the guard, and
its revert plan is written to the journal before the cluster is changed. If the console dies, the watchdog process
reverts from that journal.

Start with `actor.py`. `guard.py` has the safety rules, and `kind.py` the interface of a fault kind.
"""
