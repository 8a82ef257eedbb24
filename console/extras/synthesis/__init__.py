"""Summarizes a run or discussion: finds contradictions, records the decision, seals the files and maps sessions."""
