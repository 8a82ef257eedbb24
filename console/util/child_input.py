"""Writes to the standard input of a child process."""

import asyncio


def write_input(stdin: asyncio.StreamWriter, data: bytes) -> None:
    """Write to a child's input, unless the child has closed it. Its exit code and output then explain why.

    A command such as a refused `sudo` can exit before the first write. asyncio discards that write, but uvloop raises
    RuntimeError.
    """
    if not stdin.is_closing():
        stdin.write(data)
