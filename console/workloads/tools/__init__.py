"""Reads the command line, output and pending requests of a `--load` tool, such as sysbench or go-tpc."""
