"""Untrusted input handling: streaming reads with limits on size, depth, item count and values."""
