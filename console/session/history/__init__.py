"""What a session stores and looks up: recordings, tickets, runs and search results."""
