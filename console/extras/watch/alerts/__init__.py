"""Alerts for people who do not look at a screen: their content, their recipients and their reliable delivery."""
