"""The catalogue of failure scenarios: one data file each, and a loader that reports every mistake in them."""

from .scenario import CorrectDiagnosis, Scenario, ScenarioError, Stage, load_scenarios

__all__ = ["CorrectDiagnosis", "Scenario", "ScenarioError", "Stage", "load_scenarios"]
