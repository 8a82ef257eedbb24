"""The simulation kernel: simulated time, random streams, counters and the cluster spec."""
