"""Diagnoses incidents, either offline with rules or with a language model. Both use the same evidence."""
