"""Tests for bare-process clusters, using mock servers with real processes, signals, nftables and sshd."""
