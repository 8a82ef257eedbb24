"""What commands print or write: help, progress, results and report files."""
