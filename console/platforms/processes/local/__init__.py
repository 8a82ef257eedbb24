"""Clusters whose servers are processes on this machine."""
