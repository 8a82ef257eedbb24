"""The simulated go-ycsb load generator: closed-loop threads, connections and log output."""
