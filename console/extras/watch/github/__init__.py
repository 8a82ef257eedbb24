"""GitHub integration: receives webhooks, reviews pull requests, and opens issues for tickets."""
