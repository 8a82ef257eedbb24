"""Collects observations from the platform, PD, the stores and the clients.

Input is the live cluster: HTTP responses, platform events and client logs. Output is one stream of timestamped
`Observation` values. A failed request is an observation too. Sources only report; `cluster` and `detect` interpret.

Start with `plan.py`, which selects the sources of a session. `pace.py` sets the polling intervals, and `record.py`
handles flight records.
"""
