"""Objects of Chaos Mesh: made, read, and taken back so that their recovery can be proven.

`AllInjected` tells history, and a deleted object is gone before anybody can read `AllRecovered` on it. So an object is
first paused, which makes Chaos Mesh recover the pods, and deleted once it says that it has.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from console.boundary.shapes import read_list, read_mapping
from console.faults.helper_owner import build_owner_labels, is_owned_elsewhere
from console.faults.kind import NotConfirmedError
from console.faults.lab import Lab
from console.model.platform import PlatformError
from console.observe.instance_facts import HELPER_LABEL
from console.platforms.kubernetes.namespace import KubePods

GROUP_PATH = "/apis/chaos-mesh.org/v1alpha1"
RESOURCE_BY_KIND = {
    "PodChaos": "podchaos",
    "NetworkChaos": "networkchaos",
    "StressChaos": "stresschaos",
    "IOChaos": "iochaos",
    "DNSChaos": "dnschaos",
    "TimeChaos": "timechaos",
}
NOT_INSTALLED = "Chaos Mesh is not installed in this cluster: no chaos-mesh.org resources found"
PAUSE_ANNOTATION = "experiment.chaos-mesh.org/pause"
FILTER_ANNOTATION = "chaos-mesh.org/inject"
_NO_TARGET = f"it found no target; if it filters namespaces, this one needs the annotation {FILTER_ANNOTATION}=enabled"
INJECTION_LABEL = HELPER_LABEL.replace(".", "/", 1)
ASKED_ANNOTATION = "chaos-console/asked"
FORCE_ANNOTATION = "chaos-mesh.chaos-mesh.org/cleanFinalizer"
# For these kinds Chaos Mesh collects the desired states of all objects in one more object, which has the pod's name.
POD_RESOURCE_BY_KIND = {"NetworkChaos": "podnetworkchaos", "IOChaos": "podiochaos"}
_DESIRED_STATE_LISTS = ("tcs", "iptables", "ipsets", "actions")
_HALF_INJECTED = "Not Injected/Wait"
# The words of a failed injection, and their usual cause; the daemon's own error is only in its log.
_CAUSE_BY_WORDS = {
    "unable to set tcs": "the node's kernel may lack sch_netem or sch_tbf; load them with `modprobe`",
    "expected docker://": "chaos-daemon expects another container runtime; `doctor --kube` prints the setting",
    "toda": "its file system, toda, requires amd64 nodes with FUSE",
}
MAX_CONFLICTS = 5
FAILING_S = 4.0  # an injection that fails for so long is given up
INJECT_TIMEOUT_S = 20.0
TRY_TIMEOUT_S = 5.0
RECOVER_TIMEOUT_S = 7.0
POLL_S = 0.3


def get_name(injection: str) -> str:
    """Return the name of an injection's object."""
    return f"cc-{injection}"


def build_object(kind: str, injection: str, spec: Mapping[str, Any], annotations: Mapping[str, str]) -> dict[str, Any]:
    """Return an object as it is created."""
    return {
        "apiVersion": "chaos-mesh.org/v1alpha1",
        "kind": kind,
        "metadata": {
            "name": get_name(injection),
            "labels": {INJECTION_LABEL: injection},
            "annotations": dict(annotations),
        },
        "spec": dict(spec),
    }


def get_path(pods: KubePods, kind: str, name: str = "") -> str:
    """Return the path of an object, or of all objects of a kind."""
    path = f"{GROUP_PATH}/namespaces/{pods.namespace}/{RESOURCE_BY_KIND[kind]}"
    return f"{path}/{name}" if name else path


async def create(pods: KubePods, chaos: Mapping[str, Any], *, dry: bool = False) -> None:
    """Create an object. Raises PlatformError.

    Args:
        dry: Only let the server, its webhooks and the rights evaluate it.
    """
    query = {"fieldValidation": "Strict"} | ({"dryRun": "All"} if dry else {})
    try:
        await pods.api.request("POST", get_path(pods, chaos["kind"]), chaos, parameters=query)
    except PlatformError as error:
        raise (PlatformError(NOT_INSTALLED, error.status) if error.missing else error) from error


async def read(pods: KubePods, kind: str, name: str) -> Mapping[str, Any] | None:
    """Return an object, or None if there is none. Raises PlatformError."""
    try:
        return read_mapping(await pods.api.request("GET", get_path(pods, kind, name)))
    except PlatformError as error:
        if error.missing:
            return None
        raise


async def list_objects(pods: KubePods) -> list[Mapping[str, Any]]:
    """Return all of this console's objects in the namespace; none without Chaos Mesh. Raises PlatformError."""
    objects: list[Mapping[str, Any]] = []
    for kind in RESOURCE_BY_KIND:
        try:
            response = await pods.api.request(
                "GET", get_path(pods, kind), parameters={"labelSelector": INJECTION_LABEL}
            )
        except PlatformError as error:
            if error.missing:
                continue
            raise
        objects += [{**read_mapping(o), "kind": kind} for o in read_list(read_mapping(response).get("items"))]
    return objects


async def wait_until_injected(pods: KubePods, kind: str, name: str) -> None:
    """Wait until every target has the fault. Raises PlatformError with Chaos Mesh's own reason."""
    chaos = await _wait_for(pods, kind, name, INJECT_TIMEOUT_S, lambda c: is_injected(c) or _is_failing(c))
    if chaos is not None and _is_failing(chaos):
        chaos = await _wait_for(pods, kind, name, FAILING_S, is_injected)
    if chaos is None:
        raise PlatformError(f"the object {name} was deleted before Chaos Mesh had injected it")
    if _is_failing(chaos):
        reason = find_message(chaos, "Apply")
        causes = "".join(f" ({cause})" for words, cause in _CAUSE_BY_WORDS.items() if words in reason)
        raise PlatformError(f"Chaos Mesh failed to inject the fault: {reason}{causes}")
    if not is_injected(chaos):
        reason = _NO_TARGET if not _list_records(chaos) else "no reason given"
        raise PlatformError(f"Chaos Mesh did not inject the fault within {INJECT_TIMEOUT_S:g}s: {reason}")


async def wait_until_tried(pods: KubePods, kind: str, name: str) -> None:
    """Wait until Chaos Mesh has injected an object or has failed to, or should have. Raises PlatformError."""
    await _wait_for(pods, kind, name, TRY_TIMEOUT_S, lambda c: is_injected(c) or _is_failing(c))


def is_injected(chaos: Mapping[str, Any]) -> bool:
    """Return whether every target of an object has the fault."""
    records = _list_records(chaos)
    return bool(records) and all(str(r.get("phase")) == "Injected" for r in records)


def is_stopped(chaos: Mapping[str, Any]) -> bool:
    """Return whether an object was paused or deleted, or its time is up."""
    return read_mapping(read_mapping(chaos.get("status")).get("experiment")).get("desiredPhase") == "Stop"


def _is_failing(chaos: Mapping[str, Any]) -> bool:
    return not is_injected(chaos) and bool(find_message(chaos, "Apply"))


async def recover(pods: KubePods, kind: str, name: str, *, one_shot: bool) -> None:
    """Let Chaos Mesh take the fault back, wait until it says so, and delete the object. Idempotent.

    Raises NotConfirmedError, with Chaos Mesh's own message if it has one; PlatformError if the API server refuses.
    """
    if (chaos := await read(pods, kind, name)) is None:
        return
    path = get_path(pods, kind, name)
    was_withdrawn = await _withdraw_failed(pods, kind, chaos)
    if not one_shot:  # an action without an end, such as a kill, never recovers
        try:
            # The time makes each request a change: Chaos Mesh waits long after a failure, and tries again at a change.
            asked_at = {ASKED_ANNOTATION: f"{time.time():.3f}"}
            await pods.api.request("PATCH", path, {"metadata": {"annotations": {PAUSE_ANNOTATION: "true", **asked_at}}})
        except PlatformError as error:
            if error.missing:
                return
            await _delete(pods, path)  # accepted even without a controller, which then recovers at its next start
            raise NotConfirmedError(f"{error}; is chaos-controller-manager running?") from error
        chaos = await _wait_for(pods, kind, name, RECOVER_TIMEOUT_S, _is_recovered)
        if chaos is not None and was_withdrawn and _is_never_injected(chaos):
            # Nothing asks for the fault any more, but the daemon still fails, so Chaos Mesh would wait for ever.
            await pods.api.request("PATCH", path, {"metadata": {"annotations": {FORCE_ANNOTATION: "forced"}}})
        elif chaos is not None and not _is_recovered(chaos):
            reason = find_message(chaos, "Recover") or find_message(chaos, "Apply")  # it ends an injection first
            reason = reason or "no response from chaos-controller-manager; try restarting it"
            raise NotConfirmedError(
                f"{reason}; see `kubectl -n {pods.namespace} describe {RESOURCE_BY_KIND[kind]} {name}`"
            )
    await _delete(pods, path)
    if await _wait_for(pods, kind, name, RECOVER_TIMEOUT_S, lambda _: False) is not None:
        raise NotConfirmedError(f"the object {name} is still being deleted")


async def _withdraw_failed(pods: KubePods, kind: str, chaos: Mapping[str, Any]) -> bool:
    """Remove from its pods the desired states of an injection that the daemon cannot reach. Returns if there was one.

    Chaos Mesh finishes an injection before it recovers, also of a paused object, and tries for ever. Raises
    PlatformError.
    """
    waiting_records = [r for r in _list_records(chaos) if r.get("phase") == _HALF_INJECTED]
    if not waiting_records or kind not in POD_RESOURCE_BY_KIND or not _is_failing(chaos):
        return False
    source = f"{pods.namespace}/{read_mapping(chaos.get('metadata')).get('name')}"
    for pod in sorted({f"{r.get('id')}/".split("/")[1] for r in waiting_records if "/" in str(r.get("id"))}):
        try:
            await _remove_desired_states(pods, POD_RESOURCE_BY_KIND[kind], pod, source)
        except PlatformError as error:
            if error.status == HTTPStatus.FORBIDDEN:
                by_hand = f"kubectl -n {pods.namespace} edit {POD_RESOURCE_BY_KIND[kind]} {pod}"
                raise NotConfirmedError(
                    "the fault never started, but removing it requires permission to get and patch "
                    f"{POD_RESOURCE_BY_KIND[kind]}; grant it, or remove the entries of {source} with `{by_hand}`; "
                    "then revert again"
                ) from error
            if not error.missing:
                raise
    return True


async def _remove_desired_states(pods: KubePods, resource: str, pod: str, source: str) -> None:
    path = f"{GROUP_PATH}/namespaces/{pods.namespace}/{resource}/{quote(pod, safe='')}"
    for attempts_left in reversed(range(MAX_CONFLICTS)):
        chaos_object = read_mapping(await pods.api.request("GET", path))
        desired_states = {
            key: list(read_list(read_mapping(chaos_object.get("spec")).get(key))) for key in _DESIRED_STATE_LISTS
        }
        kept_records = {
            key: [w for w in listed_states if read_mapping(w).get("source") != source]
            for key, listed_states in desired_states.items()
        }
        # With the version, the server refuses if another object has added a desired state meanwhile.
        version = {"resourceVersion": read_mapping(chaos_object.get("metadata")).get("resourceVersion")}
        try:
            if changes := {
                key: kept_records[key] for key in _DESIRED_STATE_LISTS if kept_records[key] != desired_states[key]
            }:
                await pods.api.request("PATCH", path, {"metadata": version, "spec": changes})
            return
        except PlatformError as error:
            if error.status != HTTPStatus.CONFLICT or not attempts_left:
                raise


def _is_never_injected(chaos: Mapping[str, Any]) -> bool:
    """Return whether an object only waits for an injection that does not succeed."""
    phases = {str(r.get("phase")) for r in _list_records(chaos)}
    return is_stopped(chaos) and _HALF_INJECTED in phases and phases <= {_HALF_INJECTED, "Not Injected"}


async def _delete(pods: KubePods, path: str) -> None:
    try:
        await pods.api.request("DELETE", path)
    except PlatformError as error:
        if not error.missing:
            raise


async def _wait_for(
    pods: KubePods, kind: str, name: str, seconds: float, is_done: Callable[[Mapping[str, Any]], bool]
) -> Mapping[str, Any] | None:
    """Read the object until it is gone, done or the time is over. Returns the last state, None if it is gone."""
    deadline = time.monotonic() + seconds
    while (chaos := await read(pods, kind, name)) is not None:
        if is_done(chaos) or time.monotonic() > deadline:
            return chaos
        await asyncio.sleep(POLL_S)
    return None


def _is_recovered(chaos: Mapping[str, Any]) -> bool:
    status = read_mapping(chaos.get("status"))
    conditions = {str(c.get("type")): c.get("status") for c in map(read_mapping, read_list(status.get("conditions")))}
    injected_records = [r for r in _list_records(chaos) if str(r.get("phase", "")).startswith("Injected")]
    return is_stopped(chaos) and conditions.get("AllRecovered") == "True" and not injected_records


def _list_records(chaos: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    experiment = read_mapping(read_mapping(chaos.get("status")).get("experiment"))
    return [read_mapping(r) for r in read_list(experiment.get("containerRecords"))]


def find_message(chaos: Mapping[str, Any], operation: str) -> str:
    """Return the last message about a failed operation, `Apply` or `Recover`, or an empty text."""
    events = [read_mapping(e) for r in _list_records(chaos) for e in read_list(r.get("events"))]
    failed = [e for e in events if e.get("operation") == operation and e.get("type") == "Failed"]
    return str(max(failed, key=lambda e: str(e.get("timestamp")))["message"])[:400] if failed else ""


def build_annotations(lab: Lab, seconds: float) -> dict[str, str]:
    """Return the annotations of an object that is needed for `seconds`."""
    return {name.replace(".", "/", 1): value for name, value in build_owner_labels(lab.folder, seconds).items()}


def is_of_another(lab: Lab, annotations: Mapping[str, str]) -> bool:
    """Return whether the journal of another data folder answers for the object."""
    return is_owned_elsewhere({str(k).replace("/", ".", 1): str(v) for k, v in annotations.items()}, lab.folder)
