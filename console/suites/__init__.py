"""Runs fault trials and judges their evidence, for `cluster test`, `app test`, `experiment tune` and rehearsals.

`runner.py` owns the lifecycle, `evidence.py` holds what it found, and `checks.py` has the checks that every trial must
pass. Each command adds its own waits, checks and report. Nothing in this package prints.
"""
