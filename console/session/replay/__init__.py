"""Replays recordings for sessions and evaluation, without a cluster."""
