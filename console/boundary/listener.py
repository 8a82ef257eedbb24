"""The orderly end of a server of asyncio."""

from __future__ import annotations

import asyncio

# A connection that was accepted gets its transport, and then its handler, in the next turns of the event loop.
ACCEPT_TURNS = 3


async def close_listener(listener: asyncio.Server) -> None:
    """Stop listening, and let the connections that were just accepted reach their handler, which can close them.

    `Server.close` alone leaves such a connection open with half a transport. Since Python 3.13 the destructor of that
    transport raises a TypeError, whenever the garbage collector meets it.
    """
    try:
        for each in listener.sockets:
            listener.get_loop().remove_reader(each.fileno())
        for _ in range(ACCEPT_TURNS):
            await asyncio.sleep(0)
    finally:
        listener.close()
