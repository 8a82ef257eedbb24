"""Terminal I/O. Only this package uses private APIs of Textual, whose version is pinned."""
