"""A simulated Kubernetes API server that implements the subset needed by the console and `kubectl`."""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable
from email.utils import formatdate
from typing import Any

import aiohttp
from aiohttp import web

from console.sim.physics.engine.containers import LogLine, SimContainer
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
from .pod_proxy import PROXY_TIMEOUT_S, carry_bytes, pass_request
from .state import KubeState

_PODS_PATTERN = rf"/api/v1/namespaces/{NAMESPACE}/pods"
_CHAOS_PATTERN = rf"/apis/{CHAOS_VERSION}/namespaces/{NAMESPACE}/(\w+)"
_POD_STATE_PATTERN = rf"/apis/{CHAOS_VERSION}/namespaces/{NAMESPACE}/(podnetworkchaos|podiochaos)/([\w-]+)"
_PERMISSIONS_PATTERN = rf"/apis/{PERMISSIONS_VERSION}/namespaces/{NAMESPACE}/({'|'.join(PERMISSIONS_KINDS)})"
# A handler receives the aiohttp request, its parsed form, and the groups captured from the path.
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
        self.proxy_blocks: set[str] = set()  # the pod names and port numbers that the pod proxy cannot reach
        self.proxy_block_status = 0  # its immediate response for those; 0 means that it hangs until the dial timeout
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
            ("POST", _PERMISSIONS_PATTERN, self._create_rbac_object),
            ("GET", _PERMISSIONS_PATTERN + r"/([\w-]+)", self._read_object),
            ("PATCH", _PERMISSIONS_PATTERN + r"/([\w-]+)", self._patch_rbac_object),
            ("POST", r"/apis/authorization\.k8s\.io/v1/selfsubjectaccessreviews", self._answer_review),
            ("GET", r"/api/v1/namespaces/\w+/events", self._answer_events),
            ("GET", _PODS_PATTERN, self._list_pods),
            ("GET", r"/api/v1/namespaces/[\w-]+/pods", self._answer_empty_list),
            ("GET", _PODS_PATTERN + r"/([\w-]+)", self._read_pod),
            ("DELETE", _PODS_PATTERN + r"/([\w-]+)", self._delete_pod),
            ("GET", _PODS_PATTERN + r"/([\w-]+)/log", self._read_log),
            ("*", _PODS_PATTERN + r"/([\w-]+):(\d+)/proxy(/.*)?", self._proxy_to_pod),
            ("GET", _PODS_PATTERN + r"/([\w-]+)/portforward", self._forward_port),
            ("GET", _POD_STATE_PATTERN, self._read_object),
            ("PATCH", _POD_STATE_PATTERN, self._patch_desired_states),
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
            self._check_permission(kube_request)
            return await self._dispatch(request, kube_request)
        except BodyTooLongError as error:
            return _answer_refusal(KubeRefusalError(413, "RequestEntityTooLarge", str(error)))
        except KubeRefusalError as error:
            return _answer_refusal(error)

    def _check_permission(self, wire_request: WireRequest) -> None:
        permission = _find_required_permission(wire_request)
        if permission in self.denied:
            verb, _, resource = permission.partition(" ")
            reason = f'User "you" cannot {verb} resource "{resource}" in the namespace "{NAMESPACE}"'
            raise KubeRefusalError(403, "Forbidden", f"{resource} is forbidden: {reason}")

    async def _dispatch(self, request: web.BaseRequest, wire_request: WireRequest) -> web.StreamResponse:
        for method, pattern, handler in self._routes:
            match = pattern.fullmatch(wire_request.path)
            if not match or method not in ("*", wire_request.method):
                continue
            response = await handler(request, wire_request, match.groups(default=""))
            if not response.prepared:
                date = formatdate(self.state.world.kernel.get_wall_time(), usegmt=True)
                response.headers.setdefault("Date", date)  # a proxied response keeps the pod's Date header
            self._clock.wake()
            return response
        raise KubeRefusalError(404, "NotFound", "the server could not find the requested resource")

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
        self._build_namespace(parts[0])  # raises 404 for an unknown namespace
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

    async def _create_rbac_object(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        return answer_value(self.state.put(parts[0], _read_body(wire_request)), 201)

    async def _patch_rbac_object(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        resource, name = parts
        patched = {**self._find(resource, name), **_read_body(wire_request)}
        return answer_value(self.state.put(resource, patched))

    async def _answer_review(self, _request: object, wire_request: WireRequest, _parts: object) -> web.StreamResponse:
        if wire_request.body.startswith(PROTOBUF_PREFIX):
            review = decode_review(wire_request.body)
        else:
            review = _read_body(wire_request)
        attributes = (review.get("spec") or {}).get("resourceAttributes") or {}
        resource = "/".join(filter(None, (attributes.get("resource"), attributes.get("subresource"))))
        is_allowed = f"{attributes.get('verb')} {resource}" not in self.denied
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
        if TABLE_TYPE in wire_request.headers.get("accept", ""):
            return answer_value(build_table([pod], pod["metadata"]["resourceVersion"]))
        return answer_value(pod)

    async def _delete_pod(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        pod = self._find("pods", parts[0])
        container = self.state.find_container(parts[0])
        options = _read_body(wire_request) if wire_request.body else {}
        # Without a precondition, the pod's own UID is used, so the check passes.
        uid = (options.get("preconditions") or {}).get("uid", pod["metadata"]["uid"])
        if uid != pod["metadata"]["uid"]:
            raise KubeRefusalError(409, "Conflict", f"Precondition failed: UID in precondition: {uid}")
        if container is not None:
            self.state.replace_pod(container, float(options.get("gracePeriodSeconds", 30)))
        return answer_value(pod)

    async def _read_log(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        self._find("pods", parts[0])  # raises 404 for an unknown pod
        container = self.state.find_container(parts[0])
        assert container is not None
        lines = _select_log_lines(container, wire_request)

        response = web.StreamResponse(headers={"Content-Type": "text/plain"})
        await response.prepare(request)
        await response.write("".join(f"{line}\n" for line in lines).encode())
        if wire_request.get_parameter("follow") == "true" and container.alive:
            await self._follow_log(container, response)
        return response

    async def _follow_log(self, container: SimContainer, response: web.StreamResponse) -> None:
        """Stream new log lines until the container exits."""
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

    async def _proxy_to_pod(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        """Proxy the request to the loopback port that serves the pod's port."""
        pod, port, path = parts
        url = f"http://127.0.0.1:{self._find_port(pod, port)}{path or '/'}?{request.query_string}"
        is_blocked = not self.proxy_blocks.isdisjoint((pod, port))
        if is_blocked and self.proxy_block_status:
            message = f"error trying to reach service: read tcp {pod}:{port}: connection reset by peer"
            raise KubeRefusalError(self.proxy_block_status, "ServiceUnavailable", message)
        try:
            if is_blocked:
                await asyncio.sleep(PROXY_TIMEOUT_S)
                raise TimeoutError
            return await pass_request(wire_request, url)
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            reason = "i/o timeout" if isinstance(error, TimeoutError) else "connect: connection refused"
            message = f"error trying to reach service: dial tcp {pod}:{port}: {reason}"
            raise KubeRefusalError(503, "ServiceUnavailable", message) from error

    async def _forward_port(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        port = wire_request.get_parameter("ports")
        return await carry_bytes(request, int(port or 0), self._find_port(parts[0], port))

    def _find_port(self, pod: str, port: str) -> int:
        """Return the local port that serves a pod's port, or 0 if it is closed."""
        self._find("pods", pod)  # raises 404 for an unknown pod
        container = self.state.find_container(pod)
        if container is None or not port.isdecimal():
            return 0
        return container.ports.get(int(port), 0)

    # -- Chaos Mesh objects -------------------------------------------------------------------------------------------

    async def _list_chaos(
        self, request: web.BaseRequest, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        return await self.lists.answer_list(parts[0], f"{self._get_kind(parts[0])}List", request, wire_request)

    async def _read_chaos(self, _request: object, _wire_request: object, parts: tuple[str, ...]) -> web.StreamResponse:
        self._get_kind(parts[0])  # raises 404 for an unknown resource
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
        if self.chaos.is_webhook_down:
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
        resource, name = parts
        value = self._find(resource, name)
        change = _read_body(wire_request)
        if f"update {resource}" in self.denied:
            reason = f"the user is forbidden on namespace {NAMESPACE}"
            raise KubeRefusalError(403, "Forbidden", f'admission webhook "vauth.kb.io" denied the request: {reason}')
        if "spec" in change:
            raise KubeRefusalError(
                403, "Forbidden", 'admission webhook "vauth.kb.io" denied the request: Cannot update chaos spec'
            )
        changed_annotations = (change.get("metadata") or {}).get("annotations") or {}
        annotations = _merge_labels(value["metadata"].get("annotations") or {}, changed_annotations)
        metadata = {**value["metadata"], "annotations": annotations}
        stored = self.state.put(resource, {**value, "metadata": metadata})
        self.chaos.handle_changed(resource, name)
        return answer_value(stored)

    async def _patch_desired_states(
        self, _request: object, wire_request: WireRequest, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        resource, name = parts
        value = self._find(resource, name)
        change = _read_body(wire_request)
        version = value["metadata"]["resourceVersion"]
        # A patch without a version is unconditional.
        expected_version = (change.get("metadata") or {}).get("resourceVersion", version)
        if expected_version != version:
            raise KubeRefusalError(409, "Conflict", "the object has been modified")
        spec = {**value["spec"], **change.get("spec", {})}
        return answer_value(self.state.put(resource, {**value, "spec": spec}))

    async def _delete_chaos(
        self, _request: object, _wire_request: object, parts: tuple[str, ...]
    ) -> web.StreamResponse:
        resource, name = parts
        value = self._find(resource, name)
        stamp = format_rfc3339(self.state.world.kernel.get_wall_time())
        metadata = {**value["metadata"], "deletionTimestamp": stamp}
        stored = self.state.put(resource, {**value, "metadata": metadata})
        self.chaos.handle_deleted(resource, name)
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


def _find_required_permission(wire_request: WireRequest) -> str:
    """Return the permission that a request needs, such as `list pods`, or an empty string if it needs none."""
    if wire_request.path == "/api/v1/nodes":
        return "list nodes"
    _, separator, rest = wire_request.path.partition("/namespaces/")
    if not separator:
        return ""
    padded_segments = [*rest.split("/"), "", "", ""]
    _namespace, resource, name, subresource = padded_segments[:4]

    if wire_request.method in _VERB_BY_METHOD:
        verb = _VERB_BY_METHOD[wire_request.method]
    elif "watch" in wire_request.query:
        verb = "watch"
    elif name or not resource:
        verb = "get"
    else:
        verb = "list"

    resource = resource or "namespaces"
    if subresource:
        return f"{verb} {resource}/{subresource}"
    return f"{verb} {resource}"


def _select_log_lines(container: SimContainer, wire_request: WireRequest) -> list[str]:
    previous_start_ns, last_start_ns = container.starts_ns  # the kubelet keeps a separate log per container start
    if wire_request.get_parameter("previous") == "true":
        lines = [line.text for line in container.log if previous_start_ns <= line.at_ns < last_start_ns]
    else:
        lines = [line.text for line in container.log if last_start_ns <= line.at_ns]
    tail = wire_request.get_parameter("tailLines")
    if tail.isdecimal() and int(tail) > 0:
        return lines[-int(tail) :]
    return lines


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
