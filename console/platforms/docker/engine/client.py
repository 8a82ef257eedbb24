"""An async Docker Engine client in which every call has a deadline.

Reads and commands without a body, which start and end most faults, use the console's HTTP client (`transport.py`).
Other commands use the Docker SDK (`sdk_caller.py`). Requests and responses follow Engine API 1.41 to 1.44, and
`api_version.py` negotiates the version.
"""

import json
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from typing import Any, TypedDict, Unpack
from urllib.parse import quote

lazy from urllib3.exceptions import HTTPError

from console.util.http import http_body
from console.util.input import caps, json_text

from .api_version import is_at_least
from .credentials import DOCKER_HUB, Credentials, find_registry, transfer_with_optional_login
from .endpoint import DEADLINE_S, TIMEOUT_HINT, EngineEndpoint
from .errors import EngineError, shorten_id
from .output_streams import FrameDecoder, LineSplitter
from .response_caps import collect_output
from .sdk_caller import SdkCaller
from .transport import EngineTransport, build_path, read_json
lazy from .sdk import docker

StepListener = Callable[[Mapping[str, Any]], None]  # called from another thread
NO_SAMPLE_STATUSES = (404, 409)  # the container is missing or not running
ONE_SHOT_API = "1.41"
PROMPT_STATS_API = "1.44"
SAMPLE_S = 2.0  # older engines wait for up to two rounds of the stats collector
MAX_TRANSFER_S = 24 * 3600.0
START_TIMEOUT_S = 15.0
EXECUTE_TIMEOUT_S = 10.0
EXIT_CODE_TIMEOUT_S = 2.0
FREEZE_TRIES = 3
CREATE_FACTOR = 3  # a busy engine needs longer to create a container


class ConnectOptions(TypedDict, total=False):
    """A container's endpoint settings on one network, named as in the Docker SDK."""

    aliases: list[str] | None
    links: list[tuple[str, ...]] | None
    ipv4_address: str | None
    ipv6_address: str | None
    driver_opt: dict[str, str] | None


class Engine:
    """A client for one Docker engine.

    Create it from an `EngineEndpoint`, use it from a single event loop, and call `close` when done. Calls raise
    EngineError on failure or timeout. Blocking SDK calls run in dedicated daemon threads.

    An `urgent` call counts against a separate concurrency limit, so that it never waits behind reads that hang.
    """

    def __init__(self, where: EngineEndpoint, *, deadline_s: float | None = None) -> None:
        self.where = where
        self.deadline_s = deadline_s or where.deadline_s
        self.timeout_factor = max(1.0, self.deadline_s / DEADLINE_S)  # multiplies the timeouts of longer operations
        self._transport = EngineTransport(where, self.deadline_s)
        self._sdk = SdkCaller(self._transport)

    async def close(self) -> None:
        """Close streams and connections, without waiting for hung calls."""
        self._sdk.close()
        await self._transport.close()

    # -- reading ----------------------------------------------------------------------------------------------------

    async def read_info(self) -> dict[str, Any]:
        """Return the response to `GET /info`."""
        return await self._transport.read_object("info", "/info")

    async def read_version(self) -> dict[str, Any]:
        """Return the response to `GET /version`."""
        return await self._transport.read_version()

    async def is_podman(self) -> bool:
        if self._transport.is_podman is None:
            await self.read_version()
        return bool(self._transport.is_podman)

    async def read_identity(self) -> str:
        """Return an engine identifier that is stable across sessions, for use in the journal.

        Podman returns a new ID from `/info` on every call, so its host name and storage directory are used instead.
        """
        info = await self.read_info()
        if await self.is_podman():
            return f"podman:{info.get('Name')}:{info.get('DockerRootDir')}"
        return str(info.get("ID") or self.where.url)

    async def list_containers(self, labels: dict[str, str | None] | None = None) -> list[dict[str, Any]]:
        """List all containers with these labels, including stopped ones. A label value of None matches any value."""
        label_filters = []
        for name, value in (labels or {}).items():
            label_filters.append(name if value is None else f"{name}={value}")
        query: dict[str, str | int] = {"all": 1}
        if label_filters:
            query["filters"] = json.dumps({"label": label_filters})
        async with self._transport.request("list containers", "GET", "/containers/json", query) as response:
            # Reading `Id` here makes a row without one fail as an invalid response.
            return [{"Id": row["Id"], **row} for row in await read_json(response)]

    async def list_volumes(self, project: str) -> list[str]:
        """List the names of a Compose project's volumes."""
        query = {"filters": json.dumps({"label": [f"com.docker.compose.project={project}"]})}
        async with self._transport.request("list volumes", "GET", "/volumes", query) as response:
            return sorted(str(row["Name"]) for row in (await read_json(response))["Volumes"] or ())

    async def inspect(self, container: str, *, urgent: bool = False) -> dict[str, Any]:
        """Return `GET /containers/{id}/json`. Raises EngineError (`missing`) for an unknown container."""
        return await self._transport.read_object(
            f"inspect {shorten_id(container)}", build_path(container, "json"), urgent=urgent
        )

    @property
    def samples_at_once(self) -> bool:
        """Whether the engine collects stats immediately on request.

        Before Docker 25, requests wait for a collector that runs once per second (moby pull request 46448).
        """
        return is_at_least(self._transport.api_version, PROMPT_STATS_API)

    async def read_stats(self, containers: Sequence[str]) -> dict[str, dict[str, Any]]:
        """Read a stats sample for each running container, sequentially, and return them by container ID."""
        samples = {container: await self._read_sample(container) for container in containers}
        return {container: sample for container, sample in samples.items() if sample is not None}

    async def _read_sample(self, container: str) -> dict[str, Any] | None:
        """Return a stats sample, or None if the container is missing or not running."""
        if not self._transport.api_version:
            await self.read_version()
        query = {"stream": "false"}
        if is_at_least(self._transport.api_version, ONE_SHOT_API):
            query["one-shot"] = "true"
        try:
            return await self._transport.read_object(
                f"stats {shorten_id(container)}",
                build_path(container, "stats"),
                query,
                deadline_s=self.deadline_s + SAMPLE_S,
            )
        except EngineError as error:
            if error.status in NO_SAMPLE_STATUSES:
                return None
            raise

    async def read_log_tail(self, container: str, lines: int = 200, *, with_times: bool = False) -> str:
        """Return the last lines of a container's stdout and stderr, with undecodable bytes replaced."""
        query = {"stdout": 1, "stderr": 1, "tail": lines, "timestamps": int(with_times)}
        path = build_path(container, "logs")
        async with self._transport.request(f"logs {shorten_id(container)}", "GET", path, query) as response:
            content = await http_body.read_body(response, caps.ENGINE_RESPONSE)
            return FrameDecoder(caps.ENGINE_RESPONSE).decode(content).decode("utf-8", "replace")

    async def read_file_end(self, container: str, path: str, size: int) -> str:
        """Return the last `size` bytes of a file in a running or stopped container. This downloads the whole file."""
        kept_bytes = b""
        archive = build_path(container, "archive")
        async with self._transport.request(
            f"archive {shorten_id(container)}", "GET", archive, {"path": path}
        ) as response:
            async for piece in response.aiter_raw():
                kept_bytes = (kept_bytes + piece)[-size:]
        # The tar header ends with NUL bytes, and the archive is padded with them after the file.
        without_padding = kept_bytes.rstrip(b"\0")
        _, _, content = without_padding.rpartition(b"\0")
        return content.decode("utf-8", "replace")

    async def follow_events(self) -> AsyncIterator[dict[str, Any]]:
        """Stream container and network events until the connection ends."""
        query = {"filters": json.dumps({"type": ["container", "network"]})}
        splitter = LineSplitter()
        with self._transport.explain_failure("events", self.deadline_s):
            async with aclosing(self._transport.follow("/events", query)) as pieces:
                async for piece in pieces:
                    for line in splitter.split(piece):
                        if not line.strip():
                            continue
                        event = json_text.decode_json(line, caps.EVENT_LINE)
                        if isinstance(event, dict):
                            yield event

    async def follow_log(self, container: str, tail: int) -> AsyncIterator[str]:
        """Stream a container's output, starting with the last `tail` lines, until the container stops."""
        query = {"stdout": 1, "stderr": 1, "follow": 1, "tail": tail}
        decoder = FrameDecoder(caps.ENGINE_PIECE)
        splitter = LineSplitter()
        with self._transport.explain_failure(f"logs {shorten_id(container)}", self.deadline_s):
            async with aclosing(self._transport.follow(build_path(container, "logs"), query)) as pieces:
                async for piece in pieces:
                    for line in splitter.split(decoder.decode(piece)):
                        yield line.decode("utf-8", "replace")

    # -- writing: called from faults only ---------------------------------------------------------------------------

    async def kill(self, container: str, signal: str = "SIGKILL") -> None:
        """Send a signal to the container's main process."""
        await self._transport.send_command("kill", container, {"signal": signal})

    async def stop(self, container: str, grace_s: int) -> None:
        """Stop a container with SIGTERM, then with SIGKILL after `grace_s` seconds."""
        await self._sdk.call(
            f"stop {shorten_id(container)}",
            lambda api: api.stop(container, timeout=grace_s),
            deadline_s=grace_s + self.deadline_s,
            urgent=True,
        )

    async def start(self, container: str) -> None:
        """Start a container. Does nothing if it is already running."""
        await self._transport.send_command("start", container, deadline_s=START_TIMEOUT_S * self.timeout_factor)

    async def restart(self, container: str, grace_s: int) -> None:
        """Stop a container with a grace period, then start it."""
        await self._sdk.call(
            f"restart {shorten_id(container)}",
            lambda api: api.restart(container, timeout=grace_s),
            deadline_s=grace_s + START_TIMEOUT_S * self.timeout_factor,
            urgent=True,
        )

    async def pause(self, container: str) -> None:
        """Freeze all processes in a container.

        runc fails the freeze if a process is entering the container at that moment, which happens on busy hosts, so
        this retries.
        """
        for tries_left in reversed(range(FREEZE_TRIES)):
            try:
                await self._transport.send_command("pause", container)
                return
            except EngineError as error:
                if "unable to freeze" not in str(error) or not tries_left:
                    raise

    async def unpause(self, container: str) -> None:
        await self._transport.send_command("unpause", container)

    async def disconnect(self, network: str, container: str) -> None:
        await self._sdk.call(
            f"disconnect {shorten_id(container)}",
            lambda api: api.disconnect_container_from_network(container, network, force=True),
            urgent=True,
        )

    async def connect(self, network: str, container: str, **endpoint: Unpack[ConnectOptions]) -> None:
        await self._sdk.call(
            f"connect {shorten_id(container)}",
            lambda api: api.connect_container_to_network(container, network, **endpoint),
            urgent=True,
        )

    async def update(self, container: str, limits: dict[str, int]) -> None:
        """Update a container's limits, using Engine API names such as CpuQuota, NanoCpus and Memory."""

        def work(api: docker.APIClient) -> None:
            response = api._post_json(api._url("/containers/{0}/update", container), data=limits)
            api._result(response, json=True)

        await self._sdk.call(f"update {shorten_id(container)}", work, urgent=True)

    async def create(self, name: str, image: str, command: list[str], body: dict[str, Any]) -> str:
        """Create a container and return its ID. `body` holds additional Engine API fields."""

        def work(api: docker.APIClient) -> str:
            data = {"Image": image, "Cmd": command, **body}
            response = api._post_json(api._url("/containers/create"), data=data, params={"name": name})
            return str(api._result(response, json=True)["Id"])

        # Use a long deadline, because the engine may still create the container after a timeout and leak it.
        return await self._sdk.call(f"create {name}", work, urgent=True, deadline_s=CREATE_FACTOR * self.deadline_s)

    async def remove(self, container: str, *, with_volumes: bool = False) -> None:
        """Force-remove a container. Does nothing if it does not exist.

        A retryable failure is retried once, because there may be no later chance to remove the container.
        """
        try:
            await self._remove(container, with_volumes)
        except EngineError as error:
            if not error.retryable or self._transport.closed:
                raise
            await self._remove(container, with_volumes)

    async def _remove(self, container: str, with_volumes: bool) -> None:
        try:
            await self._sdk.call(
                f"remove {shorten_id(container)}",
                lambda api: api.remove_container(container, force=True, v=with_volumes),
                urgent=True,
            )
        except EngineError as error:
            # Status 409 means that the container is already being removed.
            if not error.missing and error.status != 409:
                raise

    async def execute(self, container: str, command: list[str]) -> tuple[int, str]:
        """Run a command in a running container, and return its exit code and output."""
        timeout_s = EXECUTE_TIMEOUT_S * self.timeout_factor

        def work(api: docker.APIClient) -> tuple[int, str]:
            exec_id = api.exec_create(container, command)["Id"]
            stream = api.exec_start(exec_id, stream=True)
            try:  # the SDK's iterator treats a broken connection as the end of the output
                output = collect_output(stream._stream, caps.COMMAND_OUTPUT, timeout_s)
            finally:
                stream._response.close()
            code = _wait_for_exit_code(api, exec_id, EXIT_CODE_TIMEOUT_S * self.timeout_factor)
            return code, output.decode("utf-8", "replace")

        return await self._sdk.call(f"exec in {shorten_id(container)}", work, urgent=True, deadline_s=timeout_s)

    async def build(self, folder: str, tag: str, on_step: StepListener) -> None:
        """Build an image whose base image is on Docker Hub. The caller can detect stalls through `on_step`."""

        def start(api: docker.APIClient) -> Any:
            return api.build(path=folder, tag=tag, rm=True, forcerm=True, decode=True)

        await self._transfer(f"build {tag}", DOCKER_HUB, start, on_step)

    async def find_image(self, name: str) -> dict[str, Any] | None:
        """Return the response to `GET /images/{name}/json`, or None if the engine does not have the image."""
        try:
            return await self._transport.read_object(f"image {name}", f"/images/{quote(name, safe='/:@')}/json")
        except EngineError as error:
            if error.missing:
                return None
            raise

    async def pull(self, image: str, on_step: StepListener) -> None:
        """Pull an image. The caller can detect stalls through `on_step`."""
        await self._transfer(
            f"pull {image}", find_registry(image), lambda api: api.pull(image, stream=True, decode=True), on_step
        )

    async def _transfer(
        self, description: str, registry: str, start: Callable[[docker.APIClient], Any], on_step: StepListener
    ) -> None:
        """Run an image pull or build. Credential problems are passed to `on_step` as `{"warning": text}`."""

        async def attempt(credentials: Credentials) -> None:
            def work(api: docker.APIClient) -> None:
                # `build` takes no credentials, and without this entry the SDK would run the credential helpers itself.
                api._auth_configs = docker.auth.AuthConfig({"auths": {registry: dict(credentials)}})
                _report_steps(start(api), on_step)

            await self._sdk.call(description, work, deadline_s=MAX_TRANSFER_S)

        await transfer_with_optional_login(registry, attempt, lambda text: on_step({"warning": text}))

    async def create_network(
        self, name: str, *, ipam: dict[str, Any] | None = None, labels: dict[str, str] | None = None
    ) -> None:
        """Create a bridge network if none with this name exists."""
        try:
            await self.inspect_network(name)
        except EngineError as error:
            if not error.missing:
                raise
            await self._sdk.call(
                f"create the network {name}",
                lambda api: api.create_network(name, ipam=ipam, labels=labels),
                urgent=True,
            )

    async def remove_network(self, name: str) -> None:
        """Remove a network. Does nothing if it does not exist."""
        try:
            await self._sdk.call(f"remove the network {name}", lambda api: api.remove_network(name), urgent=True)
        except EngineError as error:
            if not error.missing:
                raise

    async def inspect_network(self, name: str) -> dict[str, Any]:
        """Return the response to `GET /networks/{name}`."""
        return await self._transport.read_object(f"network {name}", f"/networks/{quote(name, safe='')}", urgent=True)


def _report_steps(steps: Iterator[Mapping[str, Any]], on_step: StepListener) -> None:
    try:
        for step in steps:
            if step.get("error"):
                raise EngineError(str(step["error"]))
            on_step(step)
    except HTTPError as error:  # The SDK reads streams directly from urllib3, so `requests` does not wrap this.
        raise EngineError("the engine closed the connection") from error


def _wait_for_exit_code(api: docker.APIClient, exec_id: str, timeout_s: float) -> int:
    """Return the exit code of a finished command, polling briefly because the engine may report it late.

    Raises EngineError.
    """
    deadline = time.monotonic() + timeout_s
    while (code := api.exec_inspect(exec_id).get("ExitCode")) is None:
        if time.monotonic() > deadline:
            raise EngineError(f"the command timed out{TIMEOUT_HINT}")
        time.sleep(0.02)
    return int(code)
