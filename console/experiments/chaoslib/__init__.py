"""Validates and runs the parts of an experiment that need chaoslib, the Chaos Toolkit library."""
