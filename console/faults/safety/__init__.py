"""The guard, and the other checks that can refuse a fault or a write."""
