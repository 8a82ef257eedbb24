"""Built-in workload for clusters without one: YCSB A, B and C, measured every second."""
