"""Where the servers are, which versions and settings they have, and where their replicas are."""
