"""The oracles that run beside a consistency check, one in each file (docs/consistency.md). `panel.py` lists them."""
