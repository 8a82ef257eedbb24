"""GitHub: reads the events of a repository, and opens issues for tickets."""
