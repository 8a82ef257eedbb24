"""Replays flight records, as a session and as a judgement. It needs no cluster and reads only the record."""
