"""`experiment tune`, which compares two sets of settings in scratch labs. See docs/tuning.md."""
