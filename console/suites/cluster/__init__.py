"""Implements `cluster test`: plans failure scenarios, runs them, measures client impact and judges the results."""
