"""What the console knows about TiDB and the SQL path."""
