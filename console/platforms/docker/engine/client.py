"""The Docker engine behind one async facade: every call has a deadline, and those of the SDK run in threads.

Only this package imports the docker SDK, and only on first use. The shapes follow the Docker Engine API 1.41 to 1.44;
`api_version.py` chooses the version together with the engine.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING, Any, TypeVar

from console.boundary import caps, json_text
from console.boundary.http_body import PLAIN_ONLY

from .api_version import choose_version
from .daemon_threads import iterate_in_thread, run_in_thread
from .endpoint import EngineEndpoint
from .errors import EngineError, describe_engine_error, shorten_id
from .local_statistics import NO_SAMPLE_STATUSES, LocalStatistics
from .response_caps import build_response_hook, collect_output, split_lines

if TYPE_CHECKING:
    import docker

T = TypeVar("T")
LOG = logging.getLogger(__name__)
_READ_CALLS = ("inspect ", "network ")
PLACEHOLDER_VERSION = "1.24"  # the oldest version that the SDK accepts; it is never sent
ONE_SHOT_API = "1.41"
PROMPT_STATS_API = "1.44"
BUILD_TIMEOUT_S = 900.0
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
        self._streams: set[threading.Event] = set()
        is_local = where.url.startswith("unix:///")
        self._statistics = LocalStatistics(where.url.removeprefix("unix://")) if is_local else None

    # -- plumbing ---------------------------------------------------------------------------------------------------

    def _connect(self, timeout: float) -> docker.APIClient:
        """Return a client for the chosen API version; the first client asks the engine for it. Blocks."""
        from .sdk import TlsAdapter, docker, load_ssh_support

        behind_ssh = self.where.url.startswith("ssh://")
        if behind_ssh:
            load_ssh_support()
        # Before a version is chosen, only `GET /version` is called, which needs none.
        client = docker.APIClient(
            base_url=self.where.url,
            version=self._api_version or PLACEHOLDER_VERSION,
            timeout=timeout,
            tls=self.where.tls or False,
            use_ssh_client=behind_ssh,
            num_pools=40,
            max_pool_size=40,
        )
        client.hooks["response"].append(build_response_hook(timeout))
        client.headers.update(PLAIN_ONLY)
        client.trust_env = False  # the environment's proxies are not for the engine
        if self.where.tls:
            client.mount("https://", TlsAdapter(client.verify, client.cert))
        if not self._api_version:
            self._api_version = choose_version(client.version(api_version=False))
            client._version = self._api_version  # the SDK has no public way to set the version later
        return client

    def _get_client(self, deadline_s: float) -> docker.APIClient:
        with self._lock:
            if deadline_s not in self._clients:
                self._clients[deadline_s] = self._connect(deadline_s)
            return self._clients[deadline_s]

    async def _call(
        self, what: str, work: Callable[[docker.APIClient], T], *, deadline_s: float | None = None, urgent: bool = False
    ) -> T:
        deadline = deadline_s or self.deadline_s
        if self._closed:
            raise EngineError(f"the engine connection is closed: {what}")
        if urgent and not what.startswith(_READ_CALLS):  # changes are logged, together with the intent behind them
            LOG.info("engine: %s", what)
        try:
            async with asyncio.timeout(deadline), self._urgent if urgent else self._reading:
                return await run_in_thread(f"engine-{what}", lambda: self._run_guarded(what, work, deadline))
        except TimeoutError as error:
            raise EngineError(
                f"{self.where.label} did not answer within {deadline:g} s: {what}", retryable=True
            ) from error

    def _run_guarded(self, what: str, work: Callable[[docker.APIClient], T], deadline: float) -> T:
        import requests

        from .sdk import docker

        try:
            return work(self._get_client(max(deadline, self.deadline_s)))
        except EngineError as error:
            raise EngineError(f"{what}: {error}", error.status) from error
        except docker.errors.APIError as error:
            text = str(error.explanation or error).strip()
            raise EngineError(f"{what}: {text}", error.status_code) from error
        except (docker.errors.DockerException, requests.RequestException, OSError) as error:
            raise EngineError(f"{self._of_host}{what}: {describe_engine_error(error)}", retryable=True) from error
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise EngineError(f"{what}: the engine gave an unexpected answer ({type(error).__name__})") from error

    async def close(self) -> None:
        """End streams and threads, without waiting for calls that hang."""
        self._closed = True
        for stop in list(self._streams):
            stop.set()
        for client in list(self._clients.values()):
            client.close()
        if self._statistics is not None:
            await self._statistics.close()

    # -- reading ----------------------------------------------------------------------------------------------------

    async def read_info(self) -> dict[str, Any]:
        """Return the response to `GET /info`. Raises EngineError, as all calls do."""
        return await self._call("info", lambda api: dict(api.info()))

    async def read_version(self) -> dict[str, Any]:
        """Return the response to `GET /version`."""
        return await self._call("version", lambda api: dict(api.version(api_version=False)))

    async def is_podman(self) -> bool:
        """Return whether the engine is Podman's Docker-compatible service."""
        if self._is_podman is None:
            components = (await self.read_version()).get("Components") or []
            self._is_podman = any("podman" in str(c.get("Name", "")).lower() for c in components)
        return self._is_podman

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
        filters = {"label": label_filters} if label_filters else {}
        return await self._call(
            "list containers", lambda api: [{"Id": r["Id"], **r} for r in api.containers(all=True, filters=filters)]
        )

    async def inspect(self, container: str, *, urgent: bool = False) -> dict[str, Any]:
        """Return `GET /containers/{id}/json`. Raises EngineError (`missing`) for an unknown container."""
        return await self._call(
            f"inspect {shorten_id(container)}", lambda api: dict(api.inspect_container(container)), urgent=urgent
        )

    @property
    def samples_at_once(self) -> bool:
        """Whether a sample is taken when it is asked for.

        Before Docker 25, requests wait for the next round of a collector, which serves all waiting ones once a second
        (moby pull request 46448).
        """
        return _is_api_at_least(self._api_version, PROMPT_STATS_API)

    async def read_stats(self, containers: Sequence[str]) -> dict[str, dict[str, Any]]:
        """Return a sample of each container by id, read one after the other, without stopped ones."""

        def work(api: docker.APIClient) -> dict[str, dict[str, Any]]:
            samples = ((c, _read_sample(api, c)) for c in containers)
            return {c: sample for c, sample in samples if sample is not None}

        timeout_s = self.deadline_s + len(containers)  # a slow engine needs most of a second for each
        if self._statistics is not None and _is_api_at_least(self._api_version, ONE_SHOT_API) and not self._closed:
            found = {c: await self._statistics.read_sample(self._api_version, c, timeout_s) for c in containers}
            return {c: sample for c, sample in found.items() if sample is not None}
        return await self._call(f"stats {' '.join(map(shorten_id, containers))}"[:80], work, deadline_s=timeout_s)

    async def read_log_tail(self, container: str, lines: int = 200, *, with_times: bool = False) -> str:
        """Return the last lines of a container's output, both streams, with undecodable bytes replaced."""
        raw = await self._call(
            f"logs {shorten_id(container)}",
            lambda api: bytes(api.logs(container, stdout=True, stderr=True, tail=lines, timestamps=with_times)),
        )
        return raw.decode("utf-8", "replace")

    async def read_file_end(self, container: str, path: str, size: int) -> str:
        """Return the last bytes of a file in a container, which need not run. The engine sends the whole file."""
        until = time.monotonic() + self.deadline_s

        def read(api: docker.APIClient) -> bytes:
            kept_bytes = b""
            for piece in api.get_archive(container, path, chunk_size=caps.ENGINE_PIECE.most_bytes)[0]:
                if time.monotonic() > until:
                    raise EngineError(f"{path} is too long")
                kept_bytes = (kept_bytes + piece)[-size:]
            return kept_bytes

        raw = await self._call(f"archive {shorten_id(container)}", read)
        # Zeroes end the head of the archive, and fill it up after the file.
        return raw.rstrip(b"\0").rpartition(b"\0")[2].decode("utf-8", "replace")

    async def follow_events(self) -> AsyncIterator[dict[str, Any]]:
        """Yield the events of all containers and networks, until the stream breaks."""

        def produce(api: docker.APIClient) -> Iterator[dict[str, Any]]:
            for line in _read_lines(api.events(filters={"type": ["container", "network"]})):
                event = json_text.decode_json(line, caps.EVENT_LINE) if line.strip() else None
                if isinstance(event, dict):
                    yield event

        async for item in self._stream("events", produce):
            yield item

    async def follow_log(self, container: str, tail: int) -> AsyncIterator[str]:
        """Yield the lines of a container's output as they are written, beginning with the last `tail`, until it
        stops."""

        def produce(api: docker.APIClient) -> Iterator[str]:
            pieces = api.logs(container, stdout=True, stderr=True, stream=True, follow=True, tail=tail)
            yield from (line.decode("utf-8", "replace") for line in _read_lines(pieces))

        async for line in self._stream(f"logs {shorten_id(container)}", produce):
            yield line

    async def _stream(self, what: str, produce: Callable[[docker.APIClient], Iterator[T]]) -> AsyncIterator[T]:
        """Yield the items of a blocking iterator, which gets a connection of its own."""
        stop = threading.Event()
        self._streams.add(stop)  # before connecting, because `close` may be called meanwhile
        try:
            client = await self._call(f"open {what}", lambda _: self._connect(self.deadline_s))
            client.timeout = None
            try:
                async with aclosing(iterate_in_thread(f"engine-{what}", lambda: produce(client), stop)) as items:
                    async for item in items:
                        yield item
            except Exception as error:
                status = getattr(getattr(error, "response", None), "status_code", None)
                raise EngineError(f"{self._of_host}{what}: {describe_engine_error(error)}", status) from error
            finally:
                client.close()
        finally:
            self._streams.discard(stop)

    # -- writing: called from faults only ---------------------------------------------------------------------------

    async def kill(self, container: str, signal: str = "SIGKILL") -> None:
        """Send a signal to the container's first process."""
        await self._call(f"kill {shorten_id(container)}", lambda api: api.kill(container, signal), urgent=True)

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
        await self._call(f"start {shorten_id(container)}", lambda api: api.start(container), deadline_s=15, urgent=True)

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
                await self._call(f"pause {shorten_id(container)}", lambda api: api.pause(container), urgent=True)
                return
            except EngineError as error:
                if "unable to freeze" not in str(error) or not tries_left:
                    raise

    async def unpause(self, container: str) -> None:
        """Resume a frozen container."""
        await self._call(f"unpause {shorten_id(container)}", lambda api: api.unpause(container), urgent=True)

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
            api._result(response, True)

        await self._call(f"update {shorten_id(container)}", work, urgent=True)

    async def create(self, name: str, image: str, command: list[str], body: dict[str, Any]) -> str:
        """Create a container and return its id. `body` adds fields of the engine's API to image and command."""

        def work(api: docker.APIClient) -> str:
            data = {"Image": image, "Cmd": command, **body}
            response = api._post_json(api._url("/containers/create"), data=data, params={"name": name})
            return str(api._result(response, True)["Id"])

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

    async def build(self, folder: str, tag: str, say: Callable[[str], None]) -> None:
        """Build an image on the engine from a folder on this machine. `say` is called from another thread."""

        def work(api: docker.APIClient) -> None:
            for step in api.build(path=folder, tag=tag, rm=True, forcerm=True, decode=True):
                if text := str(step.get("stream") or "").strip():
                    say(text)
                if step.get("error"):
                    raise EngineError(f"the image {tag} could not be built: {step['error']}")

        await self._call(f"build {tag}", work, deadline_s=BUILD_TIMEOUT_S)

    async def find_image(self, name: str) -> dict[str, Any] | None:
        """Return the response to `GET /images/{name}/json`, or None if the engine does not have the image."""
        try:
            return await self._call(f"image {name}", lambda api: dict(api.inspect_image(name)))
        except EngineError as error:
            if error.missing:
                return None
            raise

    async def pull(self, image: str) -> None:
        """Download an image."""

        def work(api: docker.APIClient) -> None:
            for step in api.pull(image, stream=True, decode=True):
                if step.get("error"):
                    raise EngineError(str(step["error"]))

        await self._call(f"pull {image}", work, deadline_s=BUILD_TIMEOUT_S)

    async def create_network(self, name: str) -> None:
        """Create a bridge network, unless one has that name."""
        try:
            await self.inspect_network(name)
        except EngineError as error:
            if not error.missing:
                raise
            await self._call(f"create the network {name}", lambda api: api.create_network(name), urgent=True)

    async def remove_network(self, name: str) -> None:
        """Remove a network; a missing one is no error."""
        try:
            await self._call(f"remove the network {name}", lambda api: api.remove_network(name), urgent=True)
        except EngineError as error:
            if not error.missing:
                raise

    async def inspect_network(self, name: str) -> dict[str, Any]:
        """Return the response to `GET /networks/{name}`."""
        return await self._call(f"network {name}", lambda api: dict(api.inspect_network(name)), urgent=True)


def _is_api_at_least(version: str, least: str) -> bool:
    from .sdk import version_gte

    return bool(version_gte(version or PLACEHOLDER_VERSION, least))


def _read_sample(api: docker.APIClient, container: str) -> dict[str, Any] | None:
    """Return a sample of a container, or None if it is gone or does not run."""
    from .sdk import docker

    try:
        return dict(api.stats(container, stream=False, one_shot=_is_api_at_least(api._version, ONE_SHOT_API) or None))
    except docker.errors.APIError as error:
        if error.status_code in NO_SAMPLE_STATUSES:
            return None
        raise


def _wait_for_exit_code(api: docker.APIClient, made: str) -> int:
    """Return the exit code of a command whose output has ended; the engine may report it a moment later.

    Raises EngineError.
    """
    until = time.monotonic() + EXIT_CODE_TIMEOUT_S
    while (code := api.exec_inspect(made).get("ExitCode")) is None:
        if time.monotonic() > until:
            raise EngineError("the command did not end in time")
        time.sleep(0.02)
    return int(code)


def _read_lines(stream: Any) -> Iterator[bytes]:
    """Yield the lines of a stream of the SDK, and close its response: Python reports an error if it collects an open
    one."""
    try:
        yield from split_lines(stream)
    finally:
        stream._response.close()
