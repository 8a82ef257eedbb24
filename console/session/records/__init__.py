"""Builds one `FaultRecord` for each fault, for live sessions and replays alike.

This is where injections meet incidents. Nothing flows back from here, so detection and diagnosis stay blind.
"""
