"""Checks of files without a model: each module covers one kind of file and reports weaknesses with their remedies."""
