"""Headless asciicast rendering of demos and recordings."""
