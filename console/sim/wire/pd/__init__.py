"""PD's HTTP and TSO APIs, backed by the simulated PD cluster."""
