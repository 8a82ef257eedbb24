"""The sources of observations, one per file. They only report; nothing here evaluates."""
