"""The simulated PD cluster: members, elections, store tracking, scheduling and replica repair."""
