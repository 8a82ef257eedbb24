"""Implements the discovery, OpenAPI and access review data that `kubectl` requests from the API server."""

import io
from typing import Any

from .chaos_controller import KIND_BY_RESOURCE

CHAOS_GROUP = "chaos-mesh.org"
CHAOS_VERSION = "chaos-mesh.org/v1alpha1"
PERMISSIONS_GROUP = "rbac.authorization.k8s.io"
PERMISSIONS_VERSION = "rbac.authorization.k8s.io/v1"
PERMISSIONS_KINDS = {"roles": "Role", "rolebindings": "RoleBinding"}
_POD_VERBS = ("get", "list", "watch", "delete")
_CHAOS_VERBS = ("get", "list", "watch", "create", "delete", "patch")
_NAMESPACE_VERBS = ("get", "list", "patch")
_PERMISSIONS_VERBS = ("get", "list", "create", "patch")


def describe_api(path: str) -> dict[str, Any]:
    """Return the discovery response that lists API versions, groups or a group's resources."""
    if path == "/api":
        return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []}
    if path == "/apis":
        groups = [_describe_group(CHAOS_GROUP, CHAOS_VERSION), _describe_group(PERMISSIONS_GROUP, PERMISSIONS_VERSION)]
        return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}
    if path == "/api/v1":
        resources = [
            _describe_resource("pods", "Pod", _POD_VERBS, ("po",)),
            _describe_resource("pods/log", "Pod", ("get",)),
            {**_describe_resource("nodes", "Node", ("list",), ("no",)), "namespaced": False},
            {**_describe_resource("namespaces", "Namespace", _NAMESPACE_VERBS, ("ns",)), "namespaced": False},
        ]
        return {"kind": "APIResourceList", "groupVersion": "v1", "resources": resources}
    is_permissions = path.endswith(PERMISSIONS_VERSION)
    kinds, verbs = (PERMISSIONS_KINDS, _PERMISSIONS_VERBS) if is_permissions else (KIND_BY_RESOURCE, _CHAOS_VERBS)
    resources = [_describe_resource(name, kind, verbs) for name, kind in kinds.items()]
    version = PERMISSIONS_VERSION if is_permissions else CHAOS_VERSION
    return {"kind": "APIResourceList", "groupVersion": version, "resources": resources}


def describe_schema(path: str) -> dict[str, Any]:
    """Return a minimal OpenAPI document for a path.

    It only advertises server-side field validation, so that `kubectl apply` does not request a full schema.
    """
    versions = {
        "apis/" + PERMISSIONS_VERSION: (PERMISSIONS_VERSION, PERMISSIONS_KINDS),
        "apis/" + CHAOS_VERSION: (CHAOS_VERSION, KIND_BY_RESOURCE),
    }
    wanted_path = path.removeprefix("/openapi/v3").strip("/")
    if wanted_path not in versions:
        return {"paths": {name: {"serverRelativeURL": f"/openapi/v3/{name}"} for name in versions}}
    group_version, kinds = versions[wanted_path]
    group, _, version = group_version.partition("/")
    validation_parameters = [{"name": "fieldValidation", "in": "query", "schema": {"type": "string"}}]
    paths = {
        f"/{wanted_path}/namespaces/{{namespace}}/{resource}/{{name}}": {
            "patch": {
                "parameters": validation_parameters,
                "responses": {},
                "x-kubernetes-group-version-kind": {"group": group, "version": version, "kind": kind},
            }
        }
        for resource, kind in kinds.items()
    }
    return {"openapi": "3.0.0", "info": {"title": "Kubernetes", "version": "simulated"}, "paths": paths}


def _describe_group(group: str, group_version: str) -> dict[str, Any]:
    version = {"groupVersion": group_version, "version": group_version.partition("/")[2]}
    return {"name": group, "versions": [version], "preferredVersion": version}


def _describe_resource(
    name: str, kind: str, verbs: tuple[str, ...], short_names: tuple[str, ...] = ()
) -> dict[str, Any]:
    return {
        "name": name,
        "singularName": kind.lower(),
        "namespaced": True,
        "kind": kind,
        "verbs": list(verbs),
        "shortNames": list(short_names),
    }


PROTOBUF_PREFIX = b"k8s\0"
_ATTRIBUTES_PATH = (2, 2, 1)  # protobuf field numbers of the path raw.spec.resourceAttributes
_FIELD_BY_ATTRIBUTE = {"verb": 2, "resource": 5, "subresource": 6}
_WITH_LENGTH = 2  # protobuf length-delimited wire type


def decode_review(body: bytes) -> dict[str, Any]:
    """Decode a protobuf SelfSubjectAccessReview into its JSON form. Malformed input yields empty attributes."""
    message = body.removeprefix(PROTOBUF_PREFIX)
    for number in _ATTRIBUTES_PATH:
        message = _read_field(message, number)
    attributes = {name: _read_field(message, n).decode(errors="replace") for name, n in _FIELD_BY_ATTRIBUTE.items()}
    kind = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview"}
    return {**kind, "spec": {"resourceAttributes": attributes}}


def _read_field(message: bytes, number: int) -> bytes:
    stream = io.BytesIO(message)
    while tag := _read_varint(stream):
        size = min(_read_varint(stream), len(message))
        value = stream.read(size) if tag & 7 == _WITH_LENGTH else b""
        if tag >> 3 == number:
            return value
    return b""


def _read_varint(stream: io.BytesIO) -> int:
    value = 0
    for shift in range(0, 64, 7):
        byte = int.from_bytes(stream.read(1))
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    return value
