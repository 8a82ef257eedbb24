"""`app test`, which checks that the user's app and its data survive each fault. See docs/reference/applications.md.

`series.py` chooses the faults and runs one `trial.py` for each. `recovery.py` measures the app against the cluster, and
`checks.py` merges that with the other evidence into a verdict.
"""
