"""A simulated Kubernetes API server that implements the subset needed by the console and `kubectl`."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import Awaitable, Callable
from email.utils import formatdate
from typing import Any

import aiohttp
from aiohttp import web

from console.sim.physics.engine.containers import LogLine
from console.sim.physics.kernel.kernel import format_rfc3339
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock
from console.sim.wire.docker.stream import Pipe, write_pipe
from console.sim.wire.http import BodyTooLongError, WireRequest, read_request

from . import discovery
from .chaos_controller import KIND_BY_RESOURCE, RECORDS_FINALIZER, ChaosController, ChaosRefusalError
from .discovery import (
    CHAOS_GROUP,
    CHAOS_VERSION,
    PERMISSIONS_KINDS,
    PERMISSIONS_VERSION,
    PROTOBUF_PREFIX,
    decode_review,
)
from .lists import TABLE_TYPE, KubeLists, KubeRefusalError, answer_value, build_status
from .pod_objects import NAMESPACE, build_nodes, build_table
from .state import KubeState

PROXY_TIMEOUT_S = 30.0
TUNNEL_PROTOCOL = "v4.channel.k8s.io"
DATA_CHANNEL = b"\0"
ERROR_CHANNEL = b"\1"
PIECE_SIZE = 64 * 1024


async def pass_request(wire_request: WireRequest, url: str) -> web.StreamResponse:
    """Proxy a request to a pod. Raises `aiohttp.ClientError`, `OSError` or `TimeoutError` if it is unreachable."""
    passed = {name: value for name, value in wire_request.headers.items() if name.lower().startswith("pd-")}
    async with (
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=PROXY_TIMEOUT_S)) as session,
        session.request(wire_request.method, url, data=wire_request.body or None, headers=passed) as answer,
    ):
        headers = {"Content-Type": answer.content_type, "Date": answer.headers.get("Date", "")}
        return web.Response(status=answer.status, body=await answer.read(), headers=headers)


async def carry_bytes(request: web.BaseRequest, port: int, local_port: int) -> web.StreamResponse:
    """Forward a WebSocket to a local port. If the port is closed, the WebSocket opens and then reports an error."""
    tunnel = web.WebSocketResponse(protocols=(TUNNEL_PROTOCOL,))
    await tunnel.prepare(request)
    for channel in (DATA_CHANNEL, ERROR_CHANNEL):
        await tunnel.send_bytes(channel + port.to_bytes(2, "little"))
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", local_port)
    except OSError as error:
        await tunnel.send_bytes(ERROR_CHANNEL + f"error forwarding port {port}: {error}".encode())
        await tunnel.close()
        return tunnel

    async def answer() -> None:
        with contextlib.suppress(ConnectionError):
            while piece := await reader.read(PIECE_SIZE):
                await tunnel.send_bytes(DATA_CHANNEL + piece)
            await tunnel.close()

    answering_task = asyncio.create_task(answer())
    try:
        async for message in tunnel:
            if isinstance(message.data, bytes) and message.data.startswith(DATA_CHANNEL):
                writer.write(message.data[1:])
                await writer.drain()
    finally:
        answering_task.cancel()
        writer.close()
    return tunnel


_NAMED_PATTERN = rf"/api/v1/namespaces/{NAMESPACE}/pods"
_CHAOS_PATTERN = rf"/apis/{CHAOS_VERSION}/namespaces/{NAMESPACE}/(\w+)"
_POD_STATE_RESOURCES = rf"/apis/{CHAOS_VERSION}/namespaces/{NAMESPACE}/(podnetworkchaos|podiochaos)/([\w-]+)"
_PERMISSIONS_PATTERN = rf"/apis/{PERMISSIONS_VERSION}/namespaces/{NAMESPACE}/({'|'.join(PERMISSIONS_KINDS)})"
Handler = Callable[[web.BaseRequest, WireRequest, tuple[str, ...]], Awaitable[web.StreamResponse]]


class KubeServer:
    """The API server's HTTP handler. Tests set its attributes to simulate missing permissions and outages."""

    def __init__(self, world: World, clock: SimClock) -> None:
        self.state = KubeState(world)
        self._clock = clock
        self.chaos = ChaosController(self.state)
        self.denied: set[str] = set()  # e.g. `create networkchaos` or `get pods/log`
        self.has_chaos_mesh = True
        self.processor = "amd64"  # CPU architecture of the nodes
        self.is_busy = False  # if true, new requests get 429 while open watches continue
        self.lists = KubeLists(self.state)
        self.namespace_labels = {"chaos-console/allow": "true"}
        routes: tuple[tuple[str, str, Handler], ...] = (
            ("GET", r"/version", self._answer_version),
            ("GET", rf"/api|/apis|/api/v1|/apis/{CHAOS_VERSION}|/apis/{PERMISSIONS_VERSION}", self._answer_discovery),
            ("GET", r"/openapi/v3(/.*)?", self._answer_schema),
            ("GET", r"/api/v1/nodes", self._list_nodes),
            ("GET", r"/api/v1/namespaces", self._list_namespaces),
            ("GET", r"/api/v1/namespaces/([\w-]+)", self._answer_namespace),
            ("PATCH", r"/api/v1/namespaces/([\w-]+)", self._patch_namespace),
            ("POST", _PERMISSIONS_PATTERN, self._create_right),
            ("GET", _PERMISSIONS_PATTERN + r"/([\w-]+)", self._read_object),
            ("PATCH", _PERMISSIONS_PATTERN + r"/([\w-]+)", self._patch_right),
            ("POST", r"/apis/authorization\.k8s\.io/v1/selfsubjectaccessreviews", self._answer_review),
            ("GET", r"/api/v1/namespaces/\w+/events", self._answer_events),
            ("GET", _NAMED_PATTERN, self._list_pods),
            ("GET", r"/api/v1/namespaces/[\w-]+/pods", self._answer_empty_list),
            ("GET", _NAMED_PATTERN + r"/([\w-]+)", self._read_pod),
            ("DELETE", _NAMED_PATTERN + r"/([\w-]+)", self._delete_pod),
            ("GET", _NAMED_PATTERN + r"/([\w-]+)/log", self._read_log),
            ("*", _NAMED_PATTERN + r"/([\w-]+):(\d+)/proxy(/.*)?", self._pass_on),
            ("GET", _NAMED_PATTERN + r"/([\w-]+)/portforward", self._forward_port),
            ("GET", _POD_STATE_RESOURCES, self._read_object),
            ("PATCH", _POD_STATE_RESOURCES, self._patch_desired_states),
            ("GET", _CHAOS_PATTERN, self._list_chaos),
            ("POST", _CHAOS_PATTERN, self._create_chaos),
            ("GET", _CHAOS_PATTERN + r"/([\w-]+)", self._read_chaos),
            ("PATCH", _CHAOS_PATTERN + r"/([\w-]+)", self._patch_chaos),
            ("DELETE", _CHAOS_PATTERN + r"/([\w-]+)", self._delete_chaos),
        )
        self._routes = tuple((method, re.compile(path), handler) for method, path, handler in routes)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Check permissions, and route the request to its handler."""
        try:
            kube_request = await read_request(request)
            self._clock.sync()
            if self.is_busy:
                text = "Too many requests, please try again later."
                return web.Response(status=429, text=text, headers={"Retry-After": "1"})
            if (right := _find_right(kube_request)) in self.denied:
                verb, _, resource = right.partition(" ")
                words = f'User "you" cannot {verb} resource "{resource}" in the namespace "{NAMESPACE}"'
                raise KubeRefusalError(403, "Forbidden", f"{resource} is forbidden: {words}")
            for method, pattern, handler in self._routes:
                match = pattern.fullmatch(kube_request.path)
                if match and method in ("*", kube_request.method):
                    answer = await handler(request, kube_request, tuple(g or "" for g in match.groups()))
                    if not answer.prepared:  # a proxied response keeps the pod's Date header
                        answer.headers.setdefault(
                            "Date", formatdate(self.state.world.kernel.get_wall_time(), usegmt=True)
                        )
                    self._clock.wake()
                    return answer
            raise KubeRefusalError(404, "NotFound", "the server could not find the requested resource")
        except BodyTooLongError as error:
            return _answer_refusal(KubeRefusalError(413, "RequestEntityTooLarge", str(error)))
        except KubeRefusalError as error:
            return _answer_refusal(error)

    # -- discovery ----------------------------------------------------------------------------------------------------

    async def _answer_version(self, *_: object) -> web.StreamResponse:
        return answer_value({"major": "1", "minor": "34", "gitVersion": "v1.34.0-simulated", "platform": "linux/amd64"})

    async def _answer_discovery(self, _request: object, wire_request: WireRequest, *_: object) -> web.StreamResponse:
        return answer_value(discovery.describe_api(wire_request.path))

    async def _answer_schema(self, _request: object, wire_request: WireRequest, *_: object) -> web.StreamResponse:
        return answer_value(discovery.describe_schema(wire_request.path))

    # -- nodes, namespaces and RBAC ----------------------------------------------------------------------------------

    async def _list_nodes(self, *_: object) -> web.StreamResponse:
        version = {"resourceVersion": str(self.state.version)}
        nodes = build_nodes(self.processor)
        return answer_value({"kind": "NodeList", "apiVersion": "v1", "metadata": version, "items": nodes})

    async def _list_namespaces(self, *_: object) -> web.StreamResponse:
        version = {"resourceVersion": str(self.state.version)}
        items = [self._build_namespace(NAMESPACE)]
        return answer_value({"kind": "NamespaceList", "apiVersion": "v1", "metadata": version, "items": items})

    async def _answer_namespace(
        self, _request: object, _wire_request: object, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        return answer_value(self._build_namespace(parts[0]))

    async def _patch_namespace(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        self._build_namespace(parts[0])
        change = (_read_body(wire_request).get("metadata") or {}).get("labels") or {}
        self.namespace_labels = _merge_labels(self.namespace_labels, change)
        return answer_value(self._build_namespace(parts[0]))

    def _build_namespace(self, name: str) -> dict[str, Any]:
        if name != NAMESPACE:
            raise KubeRefusalError(404, "NotFound", f'namespaces "{name}" not found')
        labels = {"kubernetes.io/metadata.name": name, **self.namespace_labels}
        return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}

    async def _answer_empty_list(self, *_: object) -> web.StreamResponse:
        version = {"resourceVersion": str(self.state.version)}
        return answer_value({"kind": "PodList", "apiVersion": "v1", "metadata": version, "items": []})

    async def _read_object(self, _request: object, _wire_request: object, parts: tuple[str, ...]) -> web.StreamResponse:
        return answer_value(self._find(*parts))

    async def _create_right(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        return answer_value(self.state.put(parts[0], _read_body(wire_request)), 201)

    async def _patch_right(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        return answer_value(self.state.put(parts[0], {**self._find(*parts), **_read_body(wire_request)}))

    async def _answer_review(self, _request: object, wire_request: WireRequest, _parts: object) -> web.StreamResponse:
        review = (
            decode_review(wire_request.body)
            if wire_request.body.startswith(PROTOBUF_PREFIX)
            else _read_body(wire_request)
        )
        right = (review.get("spec") or {}).get("resourceAttributes") or {}
        resource = "/".join(filter(None, (right.get("resource"), right.get("subresource"))))
        is_allowed = f"{right.get('verb')} {resource}" not in self.denied
        return answer_value({**review, "status": {"allowed": is_allowed}}, 201)

    async def _answer_events(self, *_: object) -> web.StreamResponse:
        return answer_value({"kind": "EventList", "apiVersion": "v1", "metadata": {}, "items": []})

    # -- pods ---------------------------------------------------------------------------------------------------------

    async def _list_pods(
        self, request: web.BaseRequest, wire_request: WireRequest, _parts: object
    ) -> web.StreamResponse:
        return await self.lists.answer_list("pods", "PodList", request, wire_request)

    async def _read_pod(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        pod = self._find("pods", parts[0])
        is_table = TABLE_TYPE in wire_request.headers.get("accept", "")
        return answer_value(build_table([pod], pod["metadata"]["resourceVersion"]) if is_table else pod)

    async def _delete_pod(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        pod = self._find("pods", parts[0])
        container = self.state.find_container(parts[0])
        options = _read_body(wire_request) if wire_request.body else {}
        uid = (options.get("preconditions") or {}).get("uid", pod["metadata"]["uid"])
        if uid != pod["metadata"]["uid"]:
            raise KubeRefusalError(409, "Conflict", f"Precondition failed: UID in precondition: {uid}")
        if container is not None:
            self.state.replace_pod(container, float(options.get("gracePeriodSeconds", 30)))
        return answer_value(pod)

    async def _read_log(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        self._find("pods", parts[0])
        container = self.state.find_container(parts[0])
        assert container is not None
        earlier_ns, latest_ns = container.starts_ns  # the kubelet keeps a separate log per container start
        if wire_request.get_parameter("previous") == "true":
            lines = [line.text for line in container.log if earlier_ns <= line.at_ns < latest_ns]
        else:
            lines = [line.text for line in container.log if latest_ns <= line.at_ns]
        tail = wire_request.get_parameter("tailLines")
        lines = lines[-int(tail) :] if tail.isdecimal() and int(tail) else lines
        response = web.StreamResponse(headers={"Content-Type": "text/plain"})
        await response.prepare(request)
        await response.write("".join(f"{line}\n" for line in lines).encode())
        if wire_request.get_parameter("follow") == "true" and container.alive:
            pipe = Pipe()

            def queue_line(line: LogLine) -> None:
                pipe.put(f"{line.text}\n".encode())

            exit_waiter = self.state.world.engine.watch_exit(container)
            exit_waiter.on_done(pipe.end)
            container.log.listeners.append(queue_line)
            try:
                await write_pipe(pipe, response)
            finally:
                container.log.listeners.remove(queue_line)
                self.state.world.engine.stop_watching_exit(container, exit_waiter)
        return response

    async def _pass_on(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        """Proxy the request to the loopback port that serves the pod's port."""
        url = f"http://127.0.0.1:{self._find_port(parts[0], parts[1])}{parts[2] or '/'}?{request.query_string}"
        try:
            return await pass_request(wire_request, url)
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            reason = "i/o timeout" if isinstance(error, TimeoutError) else "connect: connection refused"
            message = f"error trying to reach service: dial tcp {parts[0]}:{parts[1]}: {reason}"
            raise KubeRefusalError(503, "ServiceUnavailable", message) from error

    async def _forward_port(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        port = wire_request.get_parameter("ports")
        return await carry_bytes(request, int(port or 0), self._find_port(parts[0], port))

    def _find_port(self, pod: str, port: str) -> int:
        """Return the local port that serves a pod's port, or 0 if it is closed."""
        self._find("pods", pod)
        container = self.state.find_container(pod)
        return container.ports.get(int(port), 0) if container is not None and port.isdecimal() else 0

    # -- Chaos Mesh objects -------------------------------------------------------------------------------------------

    async def _list_chaos(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        return await self.lists.answer_list(parts[0], f"{self._get_kind(parts[0])}List", request, wire_request)

    async def _read_chaos(self, _request: object, _wire_request: object, parts: tuple[str, ...]) -> web.StreamResponse:
        self._get_kind(parts[0])
        return answer_value(self._find(*parts))

    async def _create_chaos(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        resource = parts[0]
        value = _read_body(wire_request)
        kind = self._get_kind(resource)
        name = str((value.get("metadata") or {}).get("name", ""))
        if name in self.state.objects.get(resource, {}):
            raise KubeRefusalError(409, "AlreadyExists", f'{resource}.{CHAOS_GROUP} "{name}" already exists')
        if self.chaos.is_down:
            raise KubeRefusalError(500, "InternalError", f'failed calling webhook "m{kind.lower()}.kb.io"')
        try:
            self.chaos.check(value)
        except ChaosRefusalError as error:
            raise KubeRefusalError(
                403, "Forbidden", f'admission webhook "v{kind.lower()}.kb.io" denied the request: {error}'
            ) from error
        stamp = format_rfc3339(self.state.world.kernel.get_wall_time())
        created_fields = {"namespace": NAMESPACE, "creationTimestamp": stamp, "uid": f"{resource}-{name}"}
        metadata = {**value["metadata"], **created_fields, "finalizers": [RECORDS_FINALIZER]}
        stored = {"apiVersion": CHAOS_VERSION, "kind": kind, **value, "metadata": metadata}
        if wire_request.get_parameter("dryRun") != "All":
            stored = self.state.put(resource, stored)
            self.chaos.handle_created(resource, name)
        return answer_value(stored, 201)

    async def _patch_chaos(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        value = self._find(*parts)
        change = _read_body(wire_request)
        if "spec" in change:
            raise KubeRefusalError(
                403, "Forbidden", 'admission webhook "vauth.kb.io" denied the request: Cannot update chaos spec'
            )
        changed_annotations = (change.get("metadata") or {}).get("annotations") or {}
        annotations = _merge_labels(value["metadata"].get("annotations") or {}, changed_annotations)
        stored = self.state.put(parts[0], {**value, "metadata": {**value["metadata"], "annotations": annotations}})
        self.chaos.handle_changed(*parts)
        return answer_value(stored)

    async def _patch_desired_states(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        value = self._find(*parts)
        change = _read_body(wire_request)
        version = value["metadata"]["resourceVersion"]
        if (change.get("metadata") or {}).get("resourceVersion", version) != version:
            raise KubeRefusalError(409, "Conflict", "the object has been modified")
        return answer_value(self.state.put(parts[0], {**value, "spec": {**value["spec"], **change.get("spec", {})}}))

    async def _delete_chaos(
        self, _request: object, _wire_request: object, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        value = self._find(*parts)
        stamp = format_rfc3339(self.state.world.kernel.get_wall_time())
        stored = self.state.put(parts[0], {**value, "metadata": {**value["metadata"], "deletionTimestamp": stamp}})
        self.chaos.handle_deleted(*parts)
        return answer_value(stored)

    # -- lookups ------------------------------------------------------------------------------------------------------

    def _get_kind(self, resource: str) -> str:
        if resource not in KIND_BY_RESOURCE or not self.has_chaos_mesh:
            raise KubeRefusalError(404, "NotFound", "the server could not find the requested resource")
        return KIND_BY_RESOURCE[resource]

    def _find(self, resource: str, name: str) -> dict[str, Any]:
        value = self.state.objects.get(resource, {}).get(name)
        if value is None:
            raise KubeRefusalError(404, "NotFound", f'{resource} "{name}" not found')
        return value


_VERB_BY_METHOD = {"POST": "create", "PATCH": "patch", "DELETE": "delete"}


def _find_right(wire_request: WireRequest) -> str:
    """Return the permission that a request needs, such as `list pods`, or an empty string if it needs none."""
    if wire_request.path == "/api/v1/nodes":
        return "list nodes"
    _, found, rest = wire_request.path.partition("/namespaces/")
    if not found:
        return ""
    _, resource, name, subresource = (*rest.split("/"), "", "", "")[:4]
    if "watch" in wire_request.query:
        reading = "watch"
    elif name or not resource:
        reading = "get"
    else:
        reading = "list"
    verb = _VERB_BY_METHOD.get(wire_request.method, reading)
    return f"{verb} {resource or 'namespaces'}{'/' if subresource else ''}{subresource}"


def format_kubeconfig(url: str) -> str:
    """Format a kubeconfig for this server as JSON, which is also valid YAML."""
    context = {"cluster": "simulated", "user": "", "namespace": NAMESPACE}
    return json.dumps(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "simulated",
            "users": [],
            "clusters": [{"name": "simulated", "cluster": {"server": url}}],
            "contexts": [{"name": "simulated", "context": context}],
        },
        indent=1,
    )


def _merge_labels(labels: dict[str, str], change: dict[str, str | None]) -> dict[str, str]:
    """Apply a merge patch to labels. A null value removes the label."""
    return {name: value for name, value in {**labels, **change}.items() if value is not None}


def _read_body(wire_request: WireRequest) -> dict[str, Any]:
    try:
        value = json.loads(wire_request.body)
    except ValueError as error:
        raise KubeRefusalError(400, "BadRequest", f"the object provided is unrecognized: {error}") from error
    if not isinstance(value, dict):
        raise KubeRefusalError(400, "BadRequest", "the object provided is unrecognized: it is no object")
    return value


def _answer_refusal(error: KubeRefusalError) -> web.Response:
    return answer_value(build_status(error.code, error.reason, str(error)), error.code)
