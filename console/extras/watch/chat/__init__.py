"""Slash commands and their Discord and Slack integrations."""
