"""`tiup cluster` deployments, whose servers are systemd units on hosts that are reached over SSH."""
