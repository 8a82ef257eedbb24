"""Everything that runs on a cluster through a session: experiments, campaigns, rehearsals, verification."""
