"""The simulated TiKV store: process lifecycle, regions, Raft, disk and performance model."""
