"""Input and output of the terminal. Only this folder uses private parts of Textual, whose version is pinned."""
