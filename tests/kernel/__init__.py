"""Fault tests on a stock Linux kernel, in a Debian guest under QEMU. `make test-kernel` runs them."""
