"""The dashboard and the secondary screens that open on top of it."""
