"""Replays flight records, as a session and as an evaluation. It needs no cluster and reads only the record."""
