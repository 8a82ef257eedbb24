"""The statistics of an engine on this machine, read from the event loop.

The SDK needs a thread and several times as much CPU time for a request, and statistics are most of all requests.
"""

from __future__ import annotations

import asyncio
from typing import Any
from urllib.parse import quote

from console.boundary import caps, http_body, json_text
from console.boundary.http_client import HttpError, UnixPool

from .errors import EngineError, shorten_id

NO_SAMPLE_STATUSES = (404, 409)  # the container is gone, or does not run


class LocalStatistics:
    """The connections to the socket of one engine."""

    def __init__(self, socket_path: str) -> None:
        self._connections = UnixPool(socket_path)

    async def read_sample(self, version: str, container: str, deadline_s: float) -> dict[str, Any] | None:
        """Return the statistics of a container, or None if it is gone or does not run. Raises EngineError."""
        url = f"http://engine/v{version}/containers/{quote(container, safe='')}/stats?stream=false&one-shot=true"
        operation = f"stats {shorten_id(container)}"
        try:
            async with (
                asyncio.timeout(deadline_s),
                self._connections.stream("GET", url, connect_s=deadline_s, read_s=deadline_s) as response,
            ):
                content = await http_body.read_body(response, caps.ENGINE_RESPONSE)
            if response.status_code in NO_SAMPLE_STATUSES:
                return None
            answer = dict(json_text.decode_json(content, caps.ENGINE_RESPONSE))
        except (HttpError, TimeoutError) as error:
            raise EngineError(f"{operation}: {str(error) or 'no answer in time'}", retryable=True) from error
        except caps.ExcessError as error:
            raise EngineError(f"{operation}: an answer of {error}") from error
        except (ValueError, TypeError) as error:
            raise EngineError(f"{operation}: the engine gave an unexpected answer ({type(error).__name__})") from error
        if response.status_code != 200:
            raise EngineError(f"{operation}: {answer.get('message', response.status_code)}", response.status_code)
        return answer

    async def close(self) -> None:
        """Close the connections."""
        await self._connections.close()
