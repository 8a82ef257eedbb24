"""Builds one `FaultRecord` per fault, for both live sessions and replays.

This package matches injections to incidents. Its results are never fed back, so detection and diagnosis do not know
what was injected.
"""
