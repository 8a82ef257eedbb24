"""Recognises the files of other chaos tools by their content (docs/facts/other-tools.md)."""

from __future__ import annotations

from typing import Any

from console.boundary.shapes import read_list, read_mapping

CHAOS_MESH, LITMUS_CHAOS, TOXI_PROXY = "Chaos Mesh", "LitmusChaos", "Toxiproxy"
_TOOL_BY_API_GROUP = {"chaos-mesh.org": CHAOS_MESH, "litmuschaos.io": LITMUS_CHAOS}


def recognize_tool(data: Any) -> str:
    """Return the tool whose file this is; empty for any other content."""
    if list_proxies(data):
        return TOXI_PROXY
    objects = list_objects(data)
    return next((tool for _, thing in objects if (tool := find_tool_of_object(thing))), "")


def describe_content(data: Any) -> str:
    """Return the tool with the kinds of its objects, as in `Chaos Mesh (PodChaos)`; empty for any other content."""
    tool = recognize_tool(data)
    kinds = [str(thing.get("kind")) for _, thing in list_objects(data) if find_tool_of_object(thing)]
    return f"{tool} ({', '.join(dict.fromkeys(kinds))})" if kinds else tool


def find_tool_of_object(thing: Any) -> str:
    """Return the tool to which a Kubernetes object belongs; empty for any other."""
    return _TOOL_BY_API_GROUP.get(str(read_mapping(thing).get("apiVersion")).partition("/")[0], "")


def list_objects(data: Any) -> list[tuple[str, Any]]:
    """Return the Kubernetes objects of a document with their paths: itself, or the items of a `List`."""
    if str(read_mapping(data).get("kind")).endswith("List"):
        return [(f"items/{n}", item) for n, item in enumerate(read_list(data.get("items")))]
    return [("", data)]


def list_proxies(data: Any) -> list[tuple[str, Any]]:
    """Return Toxiproxy's proxies with their paths: of a configuration file, an answer of its interface, or a single
    proxy. Empty if the document is anything else."""
    if isinstance(data, list):
        found = [(str(n), proxy) for n, proxy in enumerate(data)]
    elif isinstance(read_mapping(data).get("proxies"), list):
        found = [(f"proxies/{n}", proxy) for n, proxy in enumerate(data["proxies"])]
    elif _is_proxy(data):
        found = [("", data)]
    else:
        found = [(str(name), proxy) for name, proxy in read_mapping(data).items()]
    return found if found and all(_is_proxy(proxy) for _, proxy in found) else []


def _is_proxy(data: Any) -> bool:
    return {"listen", "upstream"} <= set(read_mapping(data))
