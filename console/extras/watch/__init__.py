"""Headless mode: long-running monitoring, alerting and HTTP endpoints."""
