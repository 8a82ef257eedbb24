"""Creates, reads and removes Chaos Mesh objects in a way that allows recovery to be verified.

The `AllInjected` condition does not show whether a fault is still active, and a deleted object disappears before its
`AllRecovered` condition can be read. A revert therefore pauses the object, which makes Chaos Mesh recover the pods, and
deletes it only after it reports recovery.
"""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from console.faults.kind import NotConfirmedError
from console.faults.lab import Lab
from console.faults.other_users.helper_owner import build_owner_labels, is_owned_elsewhere
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import HELPER_LABEL
from console.platforms.kubernetes.namespace import KubePods
from console.util.input.shapes import read_list, read_mapping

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
# For these kinds, Chaos Mesh merges the desired state of all objects into a per-pod object with the pod's name.
POD_RESOURCE_BY_KIND = {"NetworkChaos": "podnetworkchaos", "IOChaos": "podiochaos"}
_DESIRED_STATE_LISTS = ("tcs", "iptables", "ipsets", "actions")
_HALF_INJECTED = "Not Injected/Wait"
# Maps injection error text to its usual cause. The underlying error appears only in the daemon's log.
_CAUSE_BY_WORDS = {
    "unable to set tcs": "the node's kernel may lack sch_netem, sch_tbf, sch_prio or sch_sfq; use `modprobe`",
    "expected docker://": "chaos-daemon expects another container runtime; `doctor --kube` prints the setting",
    "toda": "its file system, toda, requires FUSE on the node, and Chaos Mesh 2.8.10 or later on arm64",
}
_MAX_MESSAGE_CHARS = 400
MAX_CONFLICTS = 5
FAILING_S = 4.0  # give up on an injection that keeps failing for this long
INJECT_TIMEOUT_S = 20.0
TRY_TIMEOUT_S = 5.0
RECOVER_TIMEOUT_S = 7.0
POLL_S = 0.3


def get_name(injection: str) -> str:
    return f"cc-{injection}"


def build_object(kind: str, injection: str, spec: Mapping[str, Any], annotations: Mapping[str, str]) -> dict[str, Any]:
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
    """Return the API path of an object, or of the collection if `name` is empty."""
    path = f"{GROUP_PATH}/namespaces/{pods.namespace}/{RESOURCE_BY_KIND[kind]}"
    return f"{path}/{name}" if name else path


async def create(pods: KubePods, chaos: Mapping[str, Any], *, dry: bool = False) -> None:
    """Create an object. Raises PlatformError.

    Args:
        dry: Use a server-side dry run, which only checks validation, webhooks and permissions.
    """
    query = {"fieldValidation": "Strict"}
    if dry:
        query["dryRun"] = "All"
    try:
        await pods.api.request("POST", get_path(pods, chaos["kind"]), chaos, parameters=query)
    except PlatformError as error:
        failure = PlatformError(NOT_INSTALLED, error.status) if error.missing else error
        raise failure from error


async def read(pods: KubePods, kind: str, name: str) -> Mapping[str, Any] | None:
    """Return an object, or None if there is none. Raises PlatformError."""
    try:
        return read_mapping(await pods.api.request("GET", get_path(pods, kind, name)))
    except PlatformError as error:
        if error.missing:
            return None
        raise


async def list_objects(pods: KubePods) -> list[Mapping[str, Any]]:
    """Return the console's objects in the namespace, or an empty list without Chaos Mesh. Raises PlatformError."""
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
        items = read_list(read_mapping(response).get("items"))
        objects += [{**read_mapping(item), "kind": kind} for item in items]
    return objects


async def wait_until_injected(pods: KubePods, kind: str, name: str) -> None:
    """Wait until the fault is active on every target. Raises PlatformError with the reason from Chaos Mesh."""
    chaos = await _wait_for(pods, kind, name, INJECT_TIMEOUT_S, _is_injected_or_failing)
    if chaos is not None and _is_failing(chaos):  # Chaos Mesh retries, so it may still succeed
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
    """Wait up to `TRY_TIMEOUT_S` for an injection to succeed or fail. Raises PlatformError."""
    await _wait_for(pods, kind, name, TRY_TIMEOUT_S, _is_injected_or_failing)


def is_injected(chaos: Mapping[str, Any]) -> bool:
    records = _list_records(chaos)
    return bool(records) and all(str(record.get("phase")) == "Injected" for record in records)


def is_stopped(chaos: Mapping[str, Any]) -> bool:
    """Return whether an object is paused, deleted or expired."""
    return _read_experiment(chaos).get("desiredPhase") == "Stop"


def _is_failing(chaos: Mapping[str, Any]) -> bool:
    return not is_injected(chaos) and bool(find_message(chaos, "Apply"))


def _is_injected_or_failing(chaos: Mapping[str, Any]) -> bool:
    return is_injected(chaos) or _is_failing(chaos)


async def recover(pods: KubePods, kind: str, name: str, *, one_shot: bool) -> None:
    """Pause an object, wait until Chaos Mesh reports recovery, and delete it. This is idempotent.

    Raises NotConfirmedError if recovery is not confirmed, or PlatformError if the API server rejects a request.
    """
    if (chaos := await read(pods, kind, name)) is None:
        return
    path = get_path(pods, kind, name)
    was_withdrawn = await _withdraw_failed(pods, kind, chaos)
    if not one_shot:  # one-shot actions, such as a kill, never report recovery
        still_exists = await _pause(pods, path)
        if not still_exists:
            return
        await _confirm_recovery(pods, kind, name, was_withdrawn=was_withdrawn)

    await _delete(pods, path)
    remaining = await _wait_for(pods, kind, name, RECOVER_TIMEOUT_S, lambda _: False)  # wait until it is gone
    if remaining is not None:
        raise NotConfirmedError(f"the object {name} is still being deleted")


async def _pause(pods: KubePods, path: str) -> bool:
    """Pause an object, and return False if it no longer exists.

    If it cannot be paused, this deletes it and raises NotConfirmedError.
    """
    # The timestamp makes every request a change, which makes Chaos Mesh retry without its long backoff.
    annotations = {PAUSE_ANNOTATION: "true", ASKED_ANNOTATION: f"{time.time():.3f}"}
    try:
        await pods.api.request("PATCH", path, {"metadata": {"annotations": annotations}})
    except PlatformError as error:
        if error.missing:
            return False
        await _delete(pods, path)  # works without the controller, which recovers the pods later
        raise NotConfirmedError(f"{error}; is chaos-controller-manager running?") from error
    return True


async def _confirm_recovery(pods: KubePods, kind: str, name: str, *, was_withdrawn: bool) -> None:
    """Wait until a paused object is safe to delete. Raises NotConfirmedError if its pods have not recovered."""
    chaos = await _wait_for(pods, kind, name, RECOVER_TIMEOUT_S, is_recovered)
    if chaos is None:
        return
    if was_withdrawn and _is_never_injected(chaos):
        # The desired state is gone but the daemon still fails, so Chaos Mesh would wait forever.
        patch = {"metadata": {"annotations": {FORCE_ANNOTATION: "forced"}}}
        await pods.api.request("PATCH", get_path(pods, kind, name), patch)
    elif not is_recovered(chaos):
        reason = find_message(chaos, "Recover") or find_message(chaos, "Apply")  # a failing apply blocks recovery
        reason = reason or "no response from chaos-controller-manager; try restarting it"
        raise NotConfirmedError(f"{reason}; see `kubectl -n {pods.namespace} describe {RESOURCE_BY_KIND[kind]} {name}`")


async def _withdraw_failed(pods: KubePods, kind: str, chaos: Mapping[str, Any]) -> bool:
    """Cancel an injection that chaos-daemon keeps failing to apply.

    Returns False if the object is not in that state.

    Chaos Mesh retries such an injection forever, even for a paused object, and does not start recovery until it
    succeeds. This removes its entries from the per-pod Chaos Mesh objects. Raises PlatformError.
    """
    waiting_records = [record for record in _list_records(chaos) if record.get("phase") == _HALF_INJECTED]
    if not waiting_records or kind not in POD_RESOURCE_BY_KIND or not _is_failing(chaos):
        return False

    resource = POD_RESOURCE_BY_KIND[kind]
    source = f"{pods.namespace}/{read_mapping(chaos.get('metadata')).get('name')}"
    for pod in _list_pod_names(waiting_records):
        try:
            await _remove_desired_states(pods, resource, pod, source)
        except PlatformError as error:
            if error.status == HTTPStatus.FORBIDDEN:
                edit_command = f"kubectl -n {pods.namespace} edit {resource} {pod}"
                raise NotConfirmedError(
                    "the fault never started, but removing it requires permission to get and patch "
                    f"{resource}; grant it, or remove the entries of {source} with `{edit_command}`; "
                    "then revert again"
                ) from error
            if not error.missing:
                raise
    return True


def _list_pod_names(records: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the distinct pods of these records, whose IDs have the form NAMESPACE/POD[/CONTAINER]."""
    names = set()
    for record in records:
        id_parts = str(record.get("id")).split("/")
        if len(id_parts) > 1:
            names.add(id_parts[1])
    return sorted(names)


async def _remove_desired_states(pods: KubePods, resource: str, pod: str, source: str) -> None:
    """Remove the entries that `source` added to a per-pod object, retrying on conflicts. Raises PlatformError."""
    path = f"{GROUP_PATH}/namespaces/{pods.namespace}/{resource}/{quote(pod, safe='')}"
    for attempts_left in reversed(range(MAX_CONFLICTS)):
        pod_object = read_mapping(await pods.api.request("GET", path))
        spec = read_mapping(pod_object.get("spec"))
        changes = {}
        for key in _DESIRED_STATE_LISTS:
            entries = read_list(spec.get(key))
            kept_entries = [entry for entry in entries if read_mapping(entry).get("source") != source]
            if len(kept_entries) < len(entries):
                changes[key] = kept_entries
        if not changes:
            return

        # Including the resourceVersion makes the patch fail if the desired state was changed concurrently.
        metadata = {"resourceVersion": read_mapping(pod_object.get("metadata")).get("resourceVersion")}
        try:
            await pods.api.request("PATCH", path, {"metadata": metadata, "spec": changes})
            return
        except PlatformError as error:
            if error.status != HTTPStatus.CONFLICT or not attempts_left:
                raise


def _is_never_injected(chaos: Mapping[str, Any]) -> bool:
    """Return whether a stopped object is stuck waiting for an injection that never succeeded."""
    phases = {str(record.get("phase")) for record in _list_records(chaos)}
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
    """Poll an object until it is done or gone, or the timeout expires.

    Returns its last state, or None if it is gone.
    """
    deadline = time.monotonic() + seconds
    while (chaos := await read(pods, kind, name)) is not None:
        if is_done(chaos) or time.monotonic() > deadline:
            return chaos
        await asyncio.sleep(POLL_S)
    return None


def is_recovered(chaos: Mapping[str, Any]) -> bool:
    status = read_mapping(chaos.get("status"))
    conditions = map(read_mapping, read_list(status.get("conditions")))
    status_by_condition = {str(condition.get("type")): condition.get("status") for condition in conditions}
    is_still_injected = any(str(record.get("phase", "")).startswith("Injected") for record in _list_records(chaos))
    return is_stopped(chaos) and status_by_condition.get("AllRecovered") == "True" and not is_still_injected


def _read_experiment(chaos: Mapping[str, Any]) -> Mapping[str, Any]:
    return read_mapping(read_mapping(chaos.get("status")).get("experiment"))


def _list_records(chaos: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return [read_mapping(record) for record in read_list(_read_experiment(chaos).get("containerRecords"))]


def find_message(chaos: Mapping[str, Any], operation: str) -> str:
    """Return the latest failure message for an operation (`Apply` or `Recover`), or an empty string."""
    failures = []
    for record in _list_records(chaos):
        for event in map(read_mapping, read_list(record.get("events"))):
            if event.get("operation") == operation and event.get("type") == "Failed":
                failures.append(event)
    if not failures:
        return ""
    latest = max(failures, key=lambda event: str(event.get("timestamp")))
    return str(latest.get("message", "no message"))[:_MAX_MESSAGE_CHARS]


def build_annotations(lab: Lab, seconds: float) -> dict[str, str]:
    """Return the owner and expiry annotations for an object that is needed for `seconds`."""
    return {name.replace(".", "/", 1): value for name, value in build_owner_labels(lab.folder, seconds).items()}


def is_of_another(lab: Lab, annotations: Mapping[str, str]) -> bool:
    """Return whether the object is owned by a console with a different data directory."""
    labels = {str(name).replace("/", ".", 1): str(value) for name, value in annotations.items()}
    return is_owned_elsewhere(labels, lab.folder)
