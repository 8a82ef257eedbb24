"""The consistency check: clients of our own record a history, and a checker says whether any data was lost."""
