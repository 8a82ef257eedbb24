"""The `chaos-console` command-line interface.

Each module defines a group of commands that parse options, call into other packages and print the result.
"""
