"""Tests of clusters of bare processes: real processes, signals, nftables and sshd, with stand-ins for the servers."""
