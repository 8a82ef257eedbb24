"""The extras: features that are not needed to inject, detect, diagnose and revert a fault."""
