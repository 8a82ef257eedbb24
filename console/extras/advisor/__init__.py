"""The advisor answers natural-language questions from live state, stored history and the manual.

It cites its sources and never changes the cluster.
"""
