"""Validates experiment files, runs them, and evaluates the hypothesis.

Input is a YAML or JSON file in Chaos Toolkit format. Output is a `Run` with a verdict, samples and a rollback result. A
run measures the steady state, executes the method, reverts its faults and waits for recovery.

Start with `protocol.py`, which implements those phases. `validation.py` checks a file, and `runs/` connects the
protocol to a session and stores the results.
"""
