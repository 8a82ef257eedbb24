"""Test that the Python names which users and running consoles rely on stay where 0.10.0 had them."""

from __future__ import annotations

from pkgutil import resolve_name

import pytest

# `ChaosDemo`, and the types that it accepts, returns or raises, by module.
NAMES_BY_MODULE = {
    "demo": "ChaosDemo",
    "demo.chaos_demo": "DemoFailedError",
    "demo.script": "ScriptError",
    "experiments.chaostoolkit": "discover actions probes",
    "model.application": "Period",
    "model.checks": "CheckStatus",
    "model.consistency": "Analysis CheckPhase CheckState CheckTick Operation OperationOutcome StoreRoles Verdict",
    "model.crash": "Crash CrashLog",
    "model.exit_codes": "ExitCode",
    "model.experiment": "CriterionVerdict Experiment GateResult ProbeResult Run RunMark Sample Status Step",
    "model.fault": "Outcome",
    "model.impact_periods": "ImpactPeriod ImpactType Source",
    "model.load_tool": "ToolFailure",
    "model.oracles": "Oracle OracleResult",
    "model.platform": "OpenError PlatformError",
    "model.result_summary": "Advice ResultSummary",
    "model.scratch": "ScratchSpec ServerSetting",
    "model.view": "Chapter ChapterFocus",
    "model.vocabulary": "ClientErrorKind",
    "settings": "SettingsError",
    "storage": "StorageError",
    # Installed scripts start the first, and a console that was upgraded while it runs may start the others.
    "__main__": "main",
    "faults.watchdog": "main",
    "cli.background_task": "main",
}


@pytest.mark.thorough
@pytest.mark.parametrize("module", NAMES_BY_MODULE)
def test_released_names_can_be_imported(module: str) -> None:
    assert all(resolve_name(f"console.{module}.{name}") for name in NAMES_BY_MODULE[module].split())
