"""Connects observation, detection, diagnosis and fault injection into one running session.

Input is a command's `Options`, followed by user requests. Output is an immutable `View` for the UI, and events for the
timeline, tickets and logs. The terminal UI and the headless commands use the same session.

Start with `live.py`. `factory.py` opens a session, `wiring.py` connects its parts, and `replay/` plays a recording
through the same interface.
"""
