"""The options and arguments that commands share, and their error messages."""
