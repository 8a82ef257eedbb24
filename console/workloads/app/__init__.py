"""Runs and probes the application under test.

Input is a URL or a check command, and optionally a program to start. Output is one `ApplicationState` per second, which
joins the observation stream. A program that the console starts never outlives it.

Start with `probes.py`. `real.py` implements the probes, and `guardian.py` terminates the process tree.
"""
