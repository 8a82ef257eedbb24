"""A load of the console's own, for clusters without one: YCSB's workloads A, B and C, measured each second."""
