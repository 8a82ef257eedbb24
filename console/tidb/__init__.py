"""Connections to TiDB, and the queries that monitor it.

`sql_pool.py` serves workloads and probes. Monitoring uses `sql_access.py`, which never repeats a rejected login.
"""
