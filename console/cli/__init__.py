"""The command line.

Each file has one group of commands, which parse the options, call other packages and print the result.
"""
