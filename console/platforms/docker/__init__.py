"""Docker as a platform: a Compose project on one engine or on several."""
