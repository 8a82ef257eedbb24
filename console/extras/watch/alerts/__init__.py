"""Alert content, routing and reliable delivery."""
