"""Graceful shutdown of an asyncio server."""

import asyncio

# The event loop iterations that it takes for an accepted connection to get its transport and then its handler.
ACCEPT_TURNS = 3


async def close_listener(listener: asyncio.Server) -> None:
    """Stop listening, and let newly accepted connections reach their handler so that it can close them.

    `Server.close` alone leaves such a connection open with a partly initialized transport. That transport's
    destructor raises a TypeError when it is garbage collected.
    """
    try:
        for each in listener.sockets:
            listener.get_loop().remove_reader(each.fileno())
        for _ in range(ACCEPT_TURNS):
            await asyncio.sleep(0)
    finally:
        listener.close()
