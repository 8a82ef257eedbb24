"""Implements list and watch requests, and the JSON and error responses of the simulated API server."""

import asyncio
import json
from typing import Any

from aiohttp import web

from console.sim.wire.docker.stream import Pipe, write_pipe
from console.sim.wire.http import WireRequest

from .discovery import CHAOS_VERSION
from .pod_objects import build_table
from .state import Change, KubeState

TABLE_TYPE = "as=Table"


class KubeLists:
    """Handles list and watch requests for any resource."""

    def __init__(self, state: KubeState) -> None:
        self._state = state
        self._watches: set[Pipe] = set()

    async def answer_list(
        self, resource: str, kind: str, request: web.BaseRequest, wire_request: WireRequest
    ) -> web.StreamResponse:
        if wire_request.get_parameter("watch") in ("true", "1"):
            return await self._send_changes(resource, request, wire_request)
        items = [o for o in self._state.objects.get(resource, {}).values() if _is_selected(o, wire_request)]
        version = str(self._state.version)
        if resource == "pods" and TABLE_TYPE in wire_request.headers.get("accept", ""):
            return answer_value(build_table(items, version))
        group = "v1" if resource == "pods" else CHAOS_VERSION
        return answer_value(
            {"kind": kind, "apiVersion": group, "metadata": {"resourceVersion": version}, "items": items}
        )

    async def _send_changes(
        self, resource: str, request: web.BaseRequest, wire_request: WireRequest
    ) -> web.StreamResponse:
        """Serve a watch: replay the changes since `resourceVersion`, then stream new ones until the timeout."""
        pipe = Pipe()
        since = int(wire_request.get_parameter("resourceVersion") or "0")
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        if since and self._state.changes and since < self._state.changes[0].version - 1:
            status = build_status(410, "Expired", f"too old resource version: {since}")
            await response.write(_format_line("ERROR", status))
            return response

        def queue_change(change: Change) -> None:
            if change.resource == resource and change.version > since and _is_selected(change.object, wire_request):
                pipe.put(_format_line(change.kind, _build_value(change, wire_request)))

        if since:
            for change in list(self._state.changes):
                queue_change(change)
        if not since:
            for value in self._state.objects.get(resource, {}).values():
                queue_change(Change(self._state.version + 1, "ADDED", resource, value))
        self._state.listeners.append(queue_change)
        self._watches.add(pipe)
        seconds = wire_request.get_parameter("timeoutSeconds")
        ending = asyncio.get_running_loop().call_later(float(seconds) if seconds.isdecimal() else 1800.0, pipe.end)
        try:
            await write_pipe(pipe, response)
        finally:
            ending.cancel()
            self._watches.discard(pipe)
            self._state.listeners.remove(queue_change)
        return response

    def end_watches(self) -> None:
        """Close all watches, as on an API server restart."""
        for pipe in self._watches:
            pipe.end()


def _build_value(change: Change, request: WireRequest) -> dict[str, Any]:
    """Return the changed object, as a table if `kubectl get -w` requested one."""
    is_table = change.resource == "pods" and TABLE_TYPE in request.headers.get("accept", "")
    return build_table([change.object], str(change.version)) if is_table else change.object


def _is_selected(value: dict[str, Any], request: WireRequest) -> bool:
    """Return whether an object matches the request's label and field selectors."""
    labels = value["metadata"].get("labels") or {}
    metadata = value["metadata"]
    for term in filter(None, request.get_parameter("labelSelector").split(",")):
        name, equals, wanted = term.replace("==", "=").partition("=")
        if name not in labels:
            return False
        if equals and labels[name] != wanted:
            return False
    for term in filter(None, request.get_parameter("fieldSelector").split(",")):
        name, _, wanted = term.partition("=")
        if name == "metadata.name" and metadata["name"] != wanted:
            return False
    return True


def _format_line(kind: str, value: dict[str, Any]) -> bytes:
    return json.dumps({"type": kind, "object": value}, separators=(",", ":")).encode() + b"\n"


class KubeRefusalError(Exception):
    """An API error that is returned to the client as a `Status` object."""

    def __init__(self, code: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason


def build_status(code: int, reason: str, message: str) -> dict[str, Any]:
    return {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Failure",
        "message": message,
        "reason": reason,
        "code": code,
    }


def answer_value(value: Any, status: int = 200) -> web.Response:
    return web.Response(status=status, body=json.dumps(value).encode(), content_type="application/json")
