"""Judges an app trial from a cluster snapshot, without a session."""

from console.model.checks import choose_exit_code
from console.monitor.impact.measurement import ImpactLog
from console.suites.app import recovery
from console.suites.app.result import FaultTrial


def evaluate_trial(fault, cluster, injected, *, baseline=recovery.NO_BASELINE, **options) -> FaultTrial:
    log = ImpactLog()
    log.set_probe_baseline(baseline.counts)
    log.start_test(injected.began)
    return recovery.evaluate_trial(fault, cluster, log.update(cluster), injected, baseline=baseline, **options)


def choose_code(trial: FaultTrial) -> int:
    """Return the exit code of the trial's stored run."""
    return choose_exit_code(trial.verdict.status, [trial.rollback])
