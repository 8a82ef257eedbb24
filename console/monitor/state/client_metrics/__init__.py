"""Builds throughput, latency and error counts from the reports of workloads, probes and TiDB."""
