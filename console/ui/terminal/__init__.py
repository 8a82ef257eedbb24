"""Terminal I/O. This is the only package that uses Textual's private APIs, so the Textual version is pinned."""
