"""The results of tests, experiments and campaigns, as they are stored and shown."""
