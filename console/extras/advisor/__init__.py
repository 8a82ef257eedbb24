"""The advisor answers questions in plain words from live, stored and written facts, and names its sources.

It never acts on the cluster.
"""
