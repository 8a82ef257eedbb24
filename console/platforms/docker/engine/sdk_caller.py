"""Docker SDK calls, each in a daemon thread with a deadline. The SDK is imported on first use."""

import asyncio
import importlib
import logging
import threading
from collections.abc import Callable

lazy import requests

from console.util.http import http_body

from .daemon_threads import run_in_thread
from .errors import EngineError, describe_engine_error
from .refusals import build_refusal
from .response_caps import build_response_hook
from .transport import EngineTransport
lazy from .sdk import TlsAdapter, TLSConfig, docker, load_ssh_support

LOG = logging.getLogger(__name__)


class SdkCaller:
    """Owns the SDK clients of one `Engine`, and maps their failures to EngineError."""

    def __init__(self, transport: EngineTransport) -> None:
        self._transport = transport
        self._where = transport.where
        self._clients: dict[float, docker.APIClient] = {}  # by deadline, since the SDK sets timeouts per client
        self._lock = threading.Lock()

    def _connect(self, timeout: float) -> docker.APIClient:
        """Create an SDK client for the negotiated API version. This call blocks."""
        behind_ssh = self._where.url.startswith("ssh://")
        if behind_ssh:
            load_ssh_support()
        client = docker.APIClient(
            base_url=self._where.url,
            version=self._transport.api_version,
            timeout=timeout,
            tls=TLSConfig(verify=self._where.tls.verify) if self._where.tls else False,
            use_ssh_client=behind_ssh,
            num_pools=40,
            max_pool_size=40,
        )
        client.hooks["response"].append(build_response_hook(timeout))
        client.headers.update(http_body.PLAIN_ONLY)
        client.trust_env = False  # ignore proxy environment variables
        if self._where.tls:
            client.mount("https://", TlsAdapter(self._where.tls.build_context()))
        return client

    def _get_client(self, deadline_s: float) -> docker.APIClient:
        with self._lock:
            if deadline_s not in self._clients:
                self._clients[deadline_s] = self._connect(deadline_s)
            return self._clients[deadline_s]

    async def call[T](
        self, what: str, work: Callable[[docker.APIClient], T], *, deadline_s: float | None = None, urgent: bool = False
    ) -> T:
        """Run an SDK call and return its result. Importing the SDK does not count against the deadline."""
        deadline = deadline_s or self._transport.deadline_s
        if not self._clients:
            await run_in_thread("engine-sdk", lambda: importlib.import_module(".sdk", __package__))
        if urgent:  # log calls that change state
            LOG.info("engine: %s", what)
        try:
            async with asyncio.timeout(deadline), self._transport.choose_limit(urgent=urgent):
                with self._transport.explain_failure(what, deadline):
                    await self._transport.get_api_version()
                return await run_in_thread(f"engine-{what}", lambda: self._run_guarded(what, work, deadline))
        except TimeoutError as error:
            raise self._transport.build_timeout(what, deadline) from error

    def _run_guarded[T](self, what: str, work: Callable[[docker.APIClient], T], deadline: float) -> T:
        try:
            return work(self._get_client(max(deadline, self._transport.deadline_s)))
        except EngineError as error:
            raise EngineError(f"{what}: {error}", error.status) from error
        except docker.errors.APIError as error:
            response = error.response
            request = response.request
            refusal = build_refusal(request.method, request.path_url, response.status_code, response.content)
            raise EngineError(f"{what}: {refusal}", refusal.status, retryable=refusal.retryable) from error
        except requests.Timeout as error:
            raise self._transport.build_timeout(what, deadline) from error
        except (docker.errors.DockerException, requests.RequestException, OSError) as error:
            raise EngineError(
                f"{self._transport.host_prefix}{what}: {describe_engine_error(error)}", retryable=True
            ) from error
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise EngineError(f"{what}: the engine returned an unexpected response ({type(error).__name__})") from error

    def close(self) -> None:
        """Close the SDK clients without waiting for calls that hang."""
        for client in list(self._clients.values()):
            client.close()
