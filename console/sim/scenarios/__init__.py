"""The catalogue of failure scenarios: one data file each, and a loader that reports every mistake in them."""

from .scenario import BadScenario, CorrectDiagnosis, Scenario, Stage, load_scenarios

__all__ = ["BadScenario", "CorrectDiagnosis", "Scenario", "Stage", "load_scenarios"]
