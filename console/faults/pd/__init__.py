"""Platform-independent faults injected through the PD API."""
