"""Runs experiments, campaigns, rehearsals, app tests and verifications on a cluster through a session."""
