"""Scratch labs that run as processes."""
