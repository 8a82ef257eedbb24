"""The measurements of workloads and probes, and the client impact that they show."""
