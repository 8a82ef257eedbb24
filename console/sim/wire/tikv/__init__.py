"""A simulated store's HTTP status port and RawKV gRPC service."""
