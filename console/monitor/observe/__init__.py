"""Collects observations from the platform, PD, the stores and the clients.

Input is the live cluster: HTTP responses, platform events and client logs. Output is one stream of timestamped
`Observation` values. A failed request is also an observation. Sources only report data, which `cluster` and `detect`
interpret.

Start with `plan.py`, which selects the sources of a session. `pace.py` sets the polling intervals, and `record.py`
reads and writes recordings.
"""
