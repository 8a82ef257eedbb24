"""The Kubernetes monitoring source. It lists the pods once, then watches them and publishes each change."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from typing import Any

from console.model.component import Role
from console.model.observation import KUBE
from console.model.platform import PlatformError
from console.monitor.observe.instance_source import ListPublisher, SourceSink
from console.monitor.observe.supervised_source import supervise
from console.util.input import caps, json_text
from console.util.input.shapes import read_mapping

from .api.client import TOO_MANY_REQUESTS, read_refusal_body, wait_as_asked
from .api.failures import read_status_message
from .api.pod_routes import describe_routes
from .namespace import KubePods

WATCH_S = 60  # server-side watch timeout, after which the watch is reopened
WATCH_GRACE_S = 10.0  # a watch that exceeds its timeout by this much has silently lost its connection
CHECK_PERIOD_S = 5.0  # an idle watch does not show whether the server is still responding
SETTLE_S = 0.1  # debounce, because one pod change produces several events
GONE_STATUS = 410  # the resource version is too old
_NO_PD = "no PD pod found: if PD is in another namespace or Kubernetes cluster, select it with --namespace or --kube"


class OutdatedError(Exception):
    """The watch's resource version has expired, so the pods must be listed again."""


class PodSource:
    """Emits observations about one cluster's pods from the API server."""

    def __init__(self, pods: KubePods, sink: SourceSink) -> None:
        self._pods = pods
        self._clock = sink.clock
        self._publisher = ListPublisher(KUBE, sink, CHECK_PERIOD_S)
        self._health = self._publisher.health
        self._known_pods: dict[str, Mapping[str, Any]] = {}  # pods by name
        self._first_list = pods.last_list  # reuse the listing from cluster discovery
        self._is_watching = False
        self._change_event = asyncio.Event()

    async def run(self) -> None:
        """Observe the pods until canceled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(supervise(KUBE, self._health, self._list_and_watch))
            group.create_task(self._publish_changes())

    async def _list_and_watch(self) -> None:
        pod_list = self._first_list
        self._first_list = None
        if pod_list is None:
            await self._pods.refresh_namespace_labels()
        pods, version = pod_list or await self._pods.list_pods()
        self._is_watching = True
        self._known_pods = {_get_name(p): p for p in pods}
        self._change_event.set()
        try:
            async with asyncio.TaskGroup() as group:
                checking_task = group.create_task(self._check_server())
                try:
                    while True:
                        async with asyncio.timeout(WATCH_S + WATCH_GRACE_S):
                            version = await self._watch(version)
                except OutdatedError, TimeoutError:
                    return  # the supervisor restarts this task
                finally:
                    checking_task.cancel()
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from errors  # unwrap it for a readable message
        finally:
            self._is_watching = False
            self._pods.watched = []

    async def _check_server(self) -> None:
        while True:
            self._publish_notes()
            try:
                await self._pods.api.request("GET", "/version", deadline_s=CHECK_PERIOD_S)
                self._health.report_ok()
            except PlatformError as error:
                if error.status != TOO_MANY_REQUESTS:
                    raise
                self._health.report_failure(str(error))  # keep the open watch, since a new one would be throttled
            await self._clock.sleep(CHECK_PERIOD_S)

    async def _watch(self, version: str) -> str:
        """Apply changes until the server ends the watch.

        Returns the resource version to resume from. Raises OutdatedError.
        """
        query = {
            "watch": "true",
            "allowWatchBookmarks": "true",
            "resourceVersion": version,
            "timeoutSeconds": str(WATCH_S),
        }
        async for change in self._read_changes(query):
            kind = str(change.get("type"))
            pod = read_mapping(change.get("object"))
            if kind == "ERROR":
                if pod.get("code") == GONE_STATUS:
                    raise OutdatedError
                raise PlatformError(f"the pod watch failed: {pod.get('message')}")
            version = str(read_mapping(pod.get("metadata")).get("resourceVersion") or version)
            if kind == "DELETED":
                self._known_pods.pop(_get_name(pod), None)
            elif kind in ("ADDED", "MODIFIED"):
                self._known_pods[_get_name(pod)] = pod
            if kind != "BOOKMARK":
                self._change_event.set()
        return version

    async def _read_changes(self, query: Mapping[str, str]) -> AsyncIterator[Mapping[str, Any]]:
        async with self._pods.api.open("GET", self._pods.path, parameters=query) as response:
            if response.status_code == GONE_STATUS:
                raise OutdatedError
            if response.status_code == TOO_MANY_REQUESTS:  # do not relist, which would add more load
                await wait_as_asked(response)
                return
            if response.status_code != 200:
                reason = read_status_message(await read_refusal_body(response)) or f"HTTP {response.status_code}"
                raise PlatformError(f"failed to watch pods: {reason}", response.status_code)
            partial_line = b""
            async for piece in response.aiter_raw():
                *lines, partial_line = (partial_line + piece).split(b"\n")
                caps.KUBE_OBJECT.check_size(len(partial_line))
                for line in lines:
                    if line.strip():
                        yield read_mapping(json_text.decode_json(line, caps.KUBE_OBJECT))

    async def _publish_changes(self) -> None:
        while True:
            await self._change_event.wait()
            await self._clock.sleep(SETTLE_S if self._publisher.last else 0)
            self._change_event.clear()
            facts = await self._pods.record_listing(list(self._known_pods.values()))
            self._pods.watched = facts if self._is_watching else []
            self._publisher.publish(facts)
            self._publish_notes()

    def _publish_notes(self) -> None:
        pods = self._publisher.last
        lacks_pd = bool(pods) and not any(pod.role is Role.PD for pod in pods)
        notes = describe_routes(self._pods.bridge.routes.values())
        self._publisher.publish_notes([*notes, _NO_PD] if lacks_pd else notes)


def _get_name(pod: Mapping[str, Any]) -> str:
    return str(read_mapping(pod.get("metadata")).get("name", ""))
