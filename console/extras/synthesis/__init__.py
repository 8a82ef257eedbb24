"""Summarizes an experiment run or a discussion.

The output is a list of contradictions, a decision record, a Graphviz graph, a Markdown summary and file checksums.
"""
