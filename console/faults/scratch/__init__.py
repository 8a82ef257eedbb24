"""Scratch labs: clusters that the console has made for itself, and the only ones in which a fault may destroy data."""
