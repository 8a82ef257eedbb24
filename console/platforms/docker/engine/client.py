"""The Docker engine behind one async facade: every call has a deadline.

Reads, and the commands without a body that begin and end most faults, are sent by the console's own HTTP client. The
other commands run in threads of the docker SDK, which only this package imports, and only on first use. The shapes
follow the Docker Engine API 1.41 to 1.44; `api_version.py` chooses the version together with the engine.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import logging
import threading
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import quote

from console.boundary import caps, http_body, json_text
from console.boundary.http_client import HttpError, Response
from console.boundary.revert_priority import is_reverting

from .api_version import choose_version, is_at_least
from .connections import EngineConnections
from .daemon_threads import run_in_thread
from .endpoint import EngineEndpoint
from .errors import EngineError, describe_engine_error, shorten_id
from .output_streams import FrameDecoder, LineSplitter
from .refusals import build_refusal
from .response_caps import build_response_hook, collect_output

if TYPE_CHECKING:
    import docker

T = TypeVar("T")
LOG = logging.getLogger(__name__)
Query = Mapping[str, str | int]
StepListener = Callable[[Mapping[str, Any]], None]  # called from another thread
NO_QUERY: Query = {}
NO_SAMPLE_STATUSES = (404, 409)  # the container is gone, or does not run
ONE_SHOT_API = "1.41"
PROMPT_STATS_API = "1.44"
SAMPLE_S = 2.0  # an old engine waits for up to two rounds of its collector
MAX_TRANSFER_S = 24 * 3600.0
EXECUTE_TIMEOUT_S = 10.0
EXIT_CODE_TIMEOUT_S = 2.0
FREEZE_TRIES = 3
CREATE_FACTOR = 3  # a busy engine needs longer to create a container


class Engine:
    """A client of one Docker engine.

    It is safe to use from one event loop; blocking work never runs in the loop's own threads.
    """

    def __init__(self, where: EngineEndpoint, *, deadline_s: float | None = None) -> None:
        self.where = where
        self.deadline_s = deadline_s or where.deadline_s
        # Separate limits, so that reverts never wait behind reads that hang.
        self._reading = asyncio.Semaphore(8)
        self._urgent = asyncio.Semaphore(64)
        self._of_host = f"{where.host}: " if where.host else ""
        self._closed = False
        self._clients: dict[float, docker.APIClient] = {}  # by deadline, which the SDK takes only for a whole client
        self._api_version = ""
        self._is_podman: bool | None = None  # until it was asked
        self._lock = threading.Lock()
        self._connections = EngineConnections(where)
        self._commands: set[asyncio.Task[None]] = set()

    # -- plumbing ---------------------------------------------------------------------------------------------------

    @contextmanager
    def _explain_failure(self, what: str, deadline_s: float) -> Iterator[None]:
        """Raise each failure of a request as an EngineError that names the request."""
        if self._closed:
            raise EngineError(f"the engine connection is closed: {what}")
        try:
            yield
        except EngineError as error:
            raise EngineError(f"{what}: {error}", error.status, retryable=error.retryable) from error
        except TimeoutError as error:
            raise self._build_timeout(what, deadline_s) from error
        except (HttpError, OSError) as error:
            raise EngineError(f"{self._of_host}{what}: {describe_engine_error(error)}", retryable=True) from error
        except caps.ExcessError as error:
            raise EngineError(f"{what}: an answer of {error}") from error
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise EngineError(f"{what}: the engine gave an unexpected answer ({type(error).__name__})") from error

    def _build_timeout(self, what: str, deadline_s: float) -> EngineError:
        return EngineError(f"{self.where.label} did not answer within {deadline_s:g} s: {what}", retryable=True)

    async def _get_api_version(self) -> str:
        """Return the chosen API version; the first call asks the engine for it."""
        if not self._api_version:
            await self._fetch_version()
        return self._api_version

    async def _fetch_version(self) -> dict[str, Any]:
        async with self._connections.stream("GET", "/version", NO_QUERY, self.deadline_s) as response:
            version = dict(await _read_json(response))
        self._api_version = self._api_version or choose_version(version)
        self._is_podman = any("podman" in str(c.get("Name", "")).lower() for c in version.get("Components") or [])
        return version

    @asynccontextmanager
    async def _request(
        self,
        what: str,
        method: str,
        path: str,
        query: Query = NO_QUERY,
        *,
        deadline_s: float | None = None,
        urgent: bool = False,
    ) -> AsyncIterator[Response]:
        """Yield a successful response. The deadline and the wording of errors also hold for the caller's block."""
        deadline = deadline_s or self.deadline_s
        with self._explain_failure(what, deadline):
            async with asyncio.timeout(deadline), self._urgent if urgent or is_reverting() else self._reading:
                version = await self._get_api_version()
                async with self._connections.stream(method, f"/v{version}{path}", query, deadline) as response:
                    yield response

    async def _read_object(
        self, what: str, path: str, query: Query = NO_QUERY, *, deadline_s: float | None = None, urgent: bool = False
    ) -> dict[str, Any]:
        async with self._request(what, "GET", path, query, deadline_s=deadline_s, urgent=urgent) as response:
            return dict(await _read_json(response))

    async def _send_command(
        self, command: str, container: str, query: Query = NO_QUERY, *, deadline_s: float | None = None
    ) -> None:
        """Send a command without a body. It outlives a cancelled caller: an engine may drop it if its client leaves."""
        what = f"{command} {shorten_id(container)}"
        path = _build_path(container, command)

        async def send() -> None:
            async with self._request(what, "POST", path, query, deadline_s=deadline_s, urgent=True) as response:
                await http_body.read_body(response, caps.ENGINE_RESPONSE)

        LOG.info("engine: %s", what)
        task = asyncio.create_task(send(), name=f"engine-{what}")
        self._commands.add(task)
        task.add_done_callback(self._forget_command)
        await asyncio.wait({task})
        task.result()

    def _forget_command(self, task: asyncio.Task[None]) -> None:
        self._commands.discard(task)
        if not task.cancelled():
            task.exception()  # asyncio logs the failure of a task that nobody has looked at

    def _connect(self, timeout: float) -> docker.APIClient:
        """Return a client of the SDK for the chosen API version. Blocks."""
        from .sdk import TlsAdapter, TLSConfig, docker, load_ssh_support

        behind_ssh = self.where.url.startswith("ssh://")
        if behind_ssh:
            load_ssh_support()
        client = docker.APIClient(
            base_url=self.where.url,
            version=self._api_version,
            timeout=timeout,
            tls=TLSConfig(verify=self.where.tls.verify) if self.where.tls else False,
            use_ssh_client=behind_ssh,
            num_pools=40,
            max_pool_size=40,
        )
        client.hooks["response"].append(build_response_hook(timeout))
        client.headers.update(http_body.PLAIN_ONLY)
        client.trust_env = False  # the environment's proxies are not for the engine
        if self.where.tls:
            client.mount("https://", TlsAdapter(self.where.tls.build_context()))
        return client

    def _get_client(self, deadline_s: float) -> docker.APIClient:
        with self._lock:
            if deadline_s not in self._clients:
                self._clients[deadline_s] = self._connect(deadline_s)
            return self._clients[deadline_s]

    async def _call(
        self, what: str, work: Callable[[docker.APIClient], T], *, deadline_s: float | None = None, urgent: bool = False
    ) -> T:
        """Return the result of a call of the SDK. The time for loading the SDK does not count against the deadline."""
        deadline = deadline_s or self.deadline_s
        if not self._clients:
            await run_in_thread("engine-sdk", lambda: importlib.import_module(".sdk", __package__))
        if urgent:  # changes are logged, together with the intent behind them
            LOG.info("engine: %s", what)
        try:
            async with asyncio.timeout(deadline), self._urgent if urgent or is_reverting() else self._reading:
                with self._explain_failure(what, deadline):
                    await self._get_api_version()
                return await run_in_thread(f"engine-{what}", lambda: self._run_guarded(what, work, deadline))
        except TimeoutError as error:
            raise self._build_timeout(what, deadline) from error

    def _run_guarded(self, what: str, work: Callable[[docker.APIClient], T], deadline: float) -> T:
        import requests

        from .sdk import docker

        try:
            return work(self._get_client(max(deadline, self.deadline_s)))
        except EngineError as error:
            raise EngineError(f"{what}: {error}", error.status) from error
        except docker.errors.APIError as error:
            response = error.response
            request = response.request
            refusal = build_refusal(request.method, request.path_url, response.status_code, response.content)
            raise EngineError(f"{what}: {refusal}", refusal.status, retryable=refusal.retryable) from error
        except (docker.errors.DockerException, requests.RequestException, OSError) as error:
            raise EngineError(f"{self._of_host}{what}: {describe_engine_error(error)}", retryable=True) from error
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise EngineError(f"{what}: the engine gave an unexpected answer ({type(error).__name__})") from error

    async def close(self) -> None:
        """End streams and connections, without waiting for calls that hang."""
        self._closed = True
        for client in list(self._clients.values()):
            client.close()
        await self._connections.close()

    # -- reading ----------------------------------------------------------------------------------------------------

    async def read_info(self) -> dict[str, Any]:
        """Return the response to `GET /info`. Raises EngineError, as all calls do."""
        return await self._read_object("info", "/info")

    async def read_version(self) -> dict[str, Any]:
        """Return the response to `GET /version`."""
        with self._explain_failure("version", self.deadline_s):
            async with asyncio.timeout(self.deadline_s), self._reading:
                return await self._fetch_version()

    async def is_podman(self) -> bool:
        """Return whether the engine is Podman's Docker-compatible service."""
        if self._is_podman is None:
            await self.read_version()
        return bool(self._is_podman)

    async def read_identity(self) -> str:
        """Return a name of this engine that is the same in every session, for the journal.

        Podman has no identity: `/info` answers a new one each time. Its host and its storage folder stay.
        """
        info = await self.read_info()
        if await self.is_podman():
            return f"podman:{info.get('Name')}:{info.get('DockerRootDir')}"
        return str(info.get("ID") or self.where.url)

    async def list_containers(self, labels: dict[str, str | None] | None = None) -> list[dict[str, Any]]:
        """Return all containers, running or not, with these labels (`None`: any value), as `GET /containers/json`
        does."""
        label_filters = [k if v is None else f"{k}={v}" for k, v in (labels or {}).items()]
        filters = {"filters": json.dumps({"label": label_filters})} if label_filters else {}
        async with self._request("list containers", "GET", "/containers/json", {"all": 1, **filters}) as response:
            return [{"Id": row["Id"], **row} for row in await _read_json(response)]

    async def inspect(self, container: str, *, urgent: bool = False) -> dict[str, Any]:
        """Return `GET /containers/{id}/json`. Raises EngineError (`missing`) for an unknown container."""
        return await self._read_object(
            f"inspect {shorten_id(container)}", _build_path(container, "json"), urgent=urgent
        )

    @property
    def samples_at_once(self) -> bool:
        """Whether a sample is taken when it is asked for.

        Before Docker 25, requests wait for the next round of a collector, which serves all waiting ones once a second
        (moby pull request 46448).
        """
        return is_at_least(self._api_version, PROMPT_STATS_API)

    async def read_stats(self, containers: Sequence[str]) -> dict[str, dict[str, Any]]:
        """Return a sample of each container by id, read one after the other, without stopped ones."""
        samples = {container: await self._read_sample(container) for container in containers}
        return {container: sample for container, sample in samples.items() if sample is not None}

    async def _read_sample(self, container: str) -> dict[str, Any] | None:
        """Return a sample of a container, or None if it is gone or does not run."""
        if not self._api_version:
            await self.read_version()
        one_shot = {"one-shot": "true"} if is_at_least(self._api_version, ONE_SHOT_API) else {}
        try:
            return await self._read_object(
                f"stats {shorten_id(container)}",
                _build_path(container, "stats"),
                {"stream": "false", **one_shot},
                deadline_s=self.deadline_s + SAMPLE_S,
            )
        except EngineError as error:
            if error.status in NO_SAMPLE_STATUSES:
                return None
            raise

    async def read_log_tail(self, container: str, lines: int = 200, *, with_times: bool = False) -> str:
        """Return the last lines of a container's output, both streams, with undecodable bytes replaced."""
        query = {"stdout": 1, "stderr": 1, "tail": lines, "timestamps": int(with_times)}
        path = _build_path(container, "logs")
        async with self._request(f"logs {shorten_id(container)}", "GET", path, query) as response:
            content = await http_body.read_body(response, caps.ENGINE_RESPONSE)
            return FrameDecoder(caps.ENGINE_RESPONSE).decode(content).decode("utf-8", "replace")

    async def read_file_end(self, container: str, path: str, size: int) -> str:
        """Return the last bytes of a file in a container, which need not run. The engine sends the whole file."""
        kept_bytes = b""
        archive = _build_path(container, "archive")
        async with self._request(f"archive {shorten_id(container)}", "GET", archive, {"path": path}) as response:
            async for piece in response.aiter_raw():
                kept_bytes = (kept_bytes + piece)[-size:]
        # Zeroes end the head of the archive, and fill it up after the file.
        return kept_bytes.rstrip(b"\0").rpartition(b"\0")[2].decode("utf-8", "replace")

    async def follow_events(self) -> AsyncIterator[dict[str, Any]]:
        """Yield the events of all containers and networks, until the stream breaks."""
        query = {"filters": json.dumps({"type": ["container", "network"]})}
        splitter = LineSplitter()
        with self._explain_failure("events", self.deadline_s):
            async with aclosing(self._follow("/events", query)) as pieces:
                async for piece in pieces:
                    for line in splitter.split(piece):
                        event = json_text.decode_json(line, caps.EVENT_LINE) if line.strip() else None
                        if isinstance(event, dict):
                            yield event

    async def follow_log(self, container: str, tail: int) -> AsyncIterator[str]:
        """Yield the lines of a container's output as they are written, beginning with the last `tail`, until it
        stops."""
        query = {"stdout": 1, "stderr": 1, "follow": 1, "tail": tail}
        decoder = FrameDecoder(caps.ENGINE_PIECE)
        splitter = LineSplitter()
        with self._explain_failure(f"logs {shorten_id(container)}", self.deadline_s):
            async with aclosing(self._follow(_build_path(container, "logs"), query)) as pieces:
                async for piece in pieces:
                    for line in splitter.split(decoder.decode(piece)):
                        yield line.decode("utf-8", "replace")

    async def _follow(self, path: str, query: Query) -> AsyncGenerator[bytes, None]:
        """Yield the pieces of an endless response. A broken connection ends it like any other end."""
        async with asyncio.timeout(self.deadline_s):
            version = await self._get_api_version()
        async with self._connections.stream("GET", f"/v{version}{path}", query, self.deadline_s) as response:
            with suppress(HttpError):
                async for piece in response.aiter_raw():
                    yield piece

    # -- writing: called from faults only ---------------------------------------------------------------------------

    async def kill(self, container: str, signal: str = "SIGKILL") -> None:
        """Send a signal to the container's first process."""
        await self._send_command("kill", container, {"signal": signal})

    async def stop(self, container: str, grace_s: int) -> None:
        """Stop a container with SIGTERM, then with SIGKILL after `grace_s` seconds."""
        await self._call(
            f"stop {shorten_id(container)}",
            lambda api: api.stop(container, timeout=grace_s),
            deadline_s=grace_s + self.deadline_s,
            urgent=True,
        )

    async def start(self, container: str) -> None:
        """Start a container; starting a running one does nothing."""
        await self._send_command("start", container, deadline_s=15)

    async def restart(self, container: str, grace_s: int) -> None:
        """Stop a container with a grace period, then start it."""
        await self._call(
            f"restart {shorten_id(container)}",
            lambda api: api.restart(container, timeout=grace_s),
            deadline_s=grace_s + 15,
            urgent=True,
        )

    async def pause(self, container: str) -> None:
        """Freeze all processes of a container.

        runc gives up a freeze that meets a process which just enters the container, as on a busy machine, and leaves
        the next try to the caller.
        """
        for tries_left in reversed(range(FREEZE_TRIES)):
            try:
                await self._send_command("pause", container)
                return
            except EngineError as error:
                if "unable to freeze" not in str(error) or not tries_left:
                    raise

    async def unpause(self, container: str) -> None:
        """Resume a frozen container."""
        await self._send_command("unpause", container)

    async def disconnect(self, network: str, container: str) -> None:
        """Disconnect a container from a network."""
        await self._call(
            f"disconnect {shorten_id(container)}",
            lambda api: api.disconnect_container_from_network(container, network, force=True),
            urgent=True,
        )

    async def connect(self, network: str, container: str, **how: Any) -> None:
        """Connect a container to a network.

        Args:
            how: Aliases, links, ipv4_address, ipv6_address, driver_opt.
        """
        await self._call(
            f"connect {shorten_id(container)}",
            lambda api: api.connect_container_to_network(container, network, **how),
            urgent=True,
        )

    async def update(self, container: str, limits: dict[str, int]) -> None:
        """Change a container's limits, given in the engine's own names (CpuQuota, NanoCpus, Memory, ...)."""

        def work(api: docker.APIClient) -> None:
            response = api._post_json(api._url("/containers/{0}/update", container), data=limits)
            api._result(response, json=True)

        await self._call(f"update {shorten_id(container)}", work, urgent=True)

    async def create(self, name: str, image: str, command: list[str], body: dict[str, Any]) -> str:
        """Create a container and return its id. `body` adds fields of the engine's API to image and command."""

        def work(api: docker.APIClient) -> str:
            data = {"Image": image, "Cmd": command, **body}
            response = api._post_json(api._url("/containers/create"), data=data, params={"name": name})
            return str(api._result(response, json=True)["Id"])

        # After a time-out the engine may still create the container, and then nobody would remove it.
        return await self._call(f"create {name}", work, urgent=True, deadline_s=CREATE_FACTOR * self.deadline_s)

    async def remove(self, container: str, *, with_volumes: bool = False) -> None:
        """Remove a container, running or not; a missing one is no error.

        If the engine closes the connection, the call is repeated once, because nobody may come back to remove the
        container later.
        """
        try:
            await self._remove(container, with_volumes)
        except EngineError as error:
            if not error.retryable or self._closed:
                raise
            await self._remove(container, with_volumes)

    async def _remove(self, container: str, with_volumes: bool) -> None:
        try:
            await self._call(
                f"remove {shorten_id(container)}",
                lambda api: api.remove_container(container, force=True, v=with_volumes),
                urgent=True,
            )
        except EngineError as error:
            # Status 409 means that the container is already being removed.
            if not error.missing and error.status != 409:
                raise

    async def execute(self, container: str, command: list[str]) -> tuple[int, str]:
        """Run a command in a running container. Returns its exit code and output."""

        def work(api: docker.APIClient) -> tuple[int, str]:
            exec_id = api.exec_create(container, command)["Id"]
            stream = api.exec_start(exec_id, stream=True)
            try:  # the SDK's own iterator takes a broken connection for the end of the output
                output = collect_output(stream._stream, caps.COMMAND_OUTPUT, EXECUTE_TIMEOUT_S)
            finally:
                stream._response.close()
            return _wait_for_exit_code(api, exec_id), output.decode("utf-8", "replace")

        return await self._call(f"exec in {shorten_id(container)}", work, urgent=True, deadline_s=EXECUTE_TIMEOUT_S)

    async def build(self, folder: str, tag: str, on_step: StepListener) -> None:
        """Build an image from a local directory. The caller detects a stall from the steps."""

        def work(api: docker.APIClient) -> None:
            _report_steps(api.build(path=folder, tag=tag, rm=True, forcerm=True, decode=True), on_step)

        await self._call(f"build {tag}", work, deadline_s=MAX_TRANSFER_S)

    async def find_image(self, name: str) -> dict[str, Any] | None:
        """Return the response to `GET /images/{name}/json`, or None if the engine does not have the image."""
        try:
            return await self._read_object(f"image {name}", f"/images/{quote(name, safe='/:@')}/json")
        except EngineError as error:
            if error.missing:
                return None
            raise

    async def pull(self, image: str, on_step: StepListener) -> None:
        """Download an image. The caller detects a stall from the steps."""

        def work(api: docker.APIClient) -> None:
            _report_steps(api.pull(image, stream=True, decode=True), on_step)

        await self._call(f"pull {image}", work, deadline_s=MAX_TRANSFER_S)

    async def create_network(self, name: str, **how: Any) -> None:
        """Create a bridge network, unless one has that name.

        Args:
            how: ipam, labels.
        """
        try:
            await self.inspect_network(name)
        except EngineError as error:
            if not error.missing:
                raise
            await self._call(f"create the network {name}", lambda api: api.create_network(name, **how), urgent=True)

    async def remove_network(self, name: str) -> None:
        """Remove a network; a missing one is no error."""
        try:
            await self._call(f"remove the network {name}", lambda api: api.remove_network(name), urgent=True)
        except EngineError as error:
            if not error.missing:
                raise

    async def inspect_network(self, name: str) -> dict[str, Any]:
        """Return the response to `GET /networks/{name}`."""
        return await self._read_object(f"network {name}", f"/networks/{quote(name, safe='')}", urgent=True)


def _report_steps(steps: Iterator[Mapping[str, Any]], on_step: StepListener) -> None:
    from urllib3.exceptions import HTTPError

    try:
        for step in steps:
            if step.get("error"):
                raise EngineError(str(step["error"]))
            on_step(step)
    except HTTPError as error:  # The SDK reads streams below `requests`, which would wrap this.
        raise EngineError("the engine closed the connection") from error


def _build_path(container: str, operation: str) -> str:
    return f"/containers/{quote(container, safe='')}/{operation}"


async def _read_json(response: Response) -> Any:
    return json_text.decode_json(await http_body.read_body(response, caps.ENGINE_RESPONSE), caps.ENGINE_RESPONSE)


def _wait_for_exit_code(api: docker.APIClient, exec_id: str) -> int:
    """Return the exit code of a command whose output has ended; the engine may report it a moment later.

    Raises EngineError.
    """
    until = time.monotonic() + EXIT_CODE_TIMEOUT_S
    while (code := api.exec_inspect(exec_id).get("ExitCode")) is None:
        if time.monotonic() > until:
            raise EngineError("the command did not end in time")
        time.sleep(0.02)
    return int(code)
