"""LLM diagnosis: prompts, API client and response validation."""
