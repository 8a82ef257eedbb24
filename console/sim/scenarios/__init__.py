"""Failure scenario catalog: one data file per scenario, and a validating loader."""

from .scenario import CorrectDiagnosis, Scenario, ScenarioError, Stage, load_scenarios

__all__ = ["CorrectDiagnosis", "Scenario", "ScenarioError", "Stage", "load_scenarios"]
