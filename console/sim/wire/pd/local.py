"""The endpoints that each PD member serves locally, without forwarding to the leader (docs/facts/tikv.md 1.1)."""

import base64
import json
from collections.abc import Mapping
from typing import Any

from console.sim.physics.pd.config import format_go_duration
from console.sim.physics.pd.member import PdMember
from console.sim.physics.world import World
from console.sim.wire.http import WireRequest, WireResponse, build_pretty_response

from . import views

LOCAL_PATHS = frozenset({"/health", "/ping", "/status", "/version", "/admin/log"})
API_PREFIX = "/pd/api/v1"
BUILD_TIME = "2026-01-08 06:34:11"


def is_local(request: WireRequest, path: str) -> bool:
    """Return whether a member serves this request without forwarding it to the leader."""
    if path == "/config":
        return request.method == "GET"
    return path in LOCAL_PATHS


def answer_locally(world: World, member: PdMember, request: WireRequest, path: str) -> WireResponse:
    """Handle `/ping`, `/status`, `/version`, `/config` and `/admin/log`. `PdPort` handles the async `/health`."""
    if path == "/ping":
        return WireResponse(200, b"")
    if path == "/status":
        return build_pretty_response(
            {
                "build_ts": BUILD_TIME,
                "version": f"v{views.PD_VERSION}",
                "git_hash": views.GIT_HASH,
                "start_timestamp": member.started_wall,
            }
        )
    if path == "/version":
        return build_pretty_response(
            {"version": f"v{views.PD_VERSION}", "build_time": BUILD_TIME, "hash": views.GIT_HASH, "branch": "HEAD"}
        )
    if path == "/config":
        return build_pretty_response(build_config(world, member))
    return build_pretty_response("The log level is updated." if request.method == "POST" else None)


def build_config(world: World, member: PdMember) -> dict[str, Any]:
    """Build the `/config` response from member and cluster settings. Cluster-level booleans are strings."""
    name = member.name
    parts = world.pd.config.parts
    cluster = ",".join(f"{peer}=http://{peer}:2380" for peer in world.pd.members)
    return {
        "client-urls": "http://0.0.0.0:2379",
        "peer-urls": "http://0.0.0.0:2380",
        "advertise-client-urls": f"http://{name}:2379",
        "advertise-peer-urls": f"http://{name}:2380",
        "name": name,
        "data-dir": f"/data/{name}",
        "force-new-cluster": False,
        "enable-grpc-gateway": True,
        "initial-cluster": cluster,
        "initial-cluster-state": "new",
        "initial-cluster-token": "pd-cluster",
        "join": "",
        "lease": round(world.spec.pd.lease_s),
        "tick-interval": format_go_duration(world.spec.pd.tick_s),
        "election-interval": format_go_duration(world.spec.pd.election_s),
        "log": {"level": "info", "format": "text", "disable-timestamp": False, "file": {"filename": ""}},
        "tso-save-interval": "5s",
        "tso-update-physical-interval": "50ms",
        "enable-local-tso": False,
        "metric": {"job": name, "address": "", "interval": "15s"},
        "schedule": parts["schedule"],
        "replication": parts["replication"],
        "pd-server": parts["pd-server"],
        "cluster-version": parts["cluster-version"],
        "labels": {},
        "quota-backend-bytes": "8GiB",
        "auto-compaction-mode": "periodic",
        "auto-compaction-retention-v2": "1h",
        "TickInterval": "500ms",
        "ElectionInterval": "3s",
        "PreVote": True,
        "replication-mode": parts["replication-mode"],
    }


def answer_etcd_write(world: World, request_body: Mapping[str, Any], *, is_delete: bool) -> WireResponse:
    """Handle etcd's `POST /v3/kv/put` or `POST /v3/kv/deleterange` for one key."""
    key = base64.b64decode(str(request_body.get("key") or ""))
    if request_body.get("ignore_lease") and key not in world.pd.registered:
        return WireResponse(400, b'{"error":"etcdserver: key not found","code":3}', "application/json")
    world.pd.revision += 1
    if is_delete:
        world.pd.registered.pop(key, None)
        world.pd.create_revisions.pop(key, None)
    else:
        world.pd.registered[key] = base64.b64decode(str(request_body.get("value") or ""))
        world.pd.create_revisions.setdefault(key, world.pd.revision)
    return build_pretty_response({"header": {"cluster_id": str(world.pd.id), "revision": str(world.pd.revision)}})


def answer_etcd_range(world: World, request_body: Mapping[str, Any]) -> WireResponse:
    """Handle etcd's `POST /v3/kv/range`. The keys are PD's temporary config values and TiDB registrations."""
    start = base64.b64decode(str(request_body.get("key") or ""))
    end = base64.b64decode(str(request_body.get("range_end") or ""))

    pairs = {}
    for name, setting in world.pd.config.list_temporary_values(world.now).items():
        pairs[f"/config/ttl/{name}".encode()] = str(setting).encode()
    pairs.update(world.pd.registered)

    rows = []
    for key, value in sorted(pairs.items()):
        if start <= key < end:
            row = {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}
            rows.append({**row, "create_revision": str(world.pd.create_revisions.get(key, 0))})

    response: dict[str, Any] = {"header": {"cluster_id": str(world.pd.id)}}
    if rows:
        response["kvs"] = rows
        response["count"] = str(len(rows))
    return WireResponse(200, json.dumps(response, separators=(",", ":")).encode(), "application/json")


def answer_etcd_status(world: World, member: PdMember) -> WireResponse:
    """Handle etcd's `POST /v3/maintenance/status` from local state. Numbers are strings, and zeros are omitted."""
    leader = world.pd.members.get(member.etcd_leader or "")
    written_until = world.now if member.hung_since is None else member.hung_since
    index = str(1000 + int(written_until * 3))  # about three writes per second
    leader_id = str(leader.member_id) if leader else None
    errors = None if leader else ["etcdserver: no leader"]
    view: dict[str, Any] = {
        "header": {
            "cluster_id": str(world.pd.id),
            "member_id": str(member.member_id),
            "revision": index,
            "raft_term": str(member.term),
        },
        "version": "3.4.31",
        "dbSize": "561152",
        "leader": leader_id,
        "raftIndex": index,
        "raftTerm": str(member.term),
        "raftAppliedIndex": index,
        "errors": errors,
        "dbSizeInUse": "311296",
    }
    kept_fields = {key: value for key, value in view.items() if value is not None}
    return WireResponse(200, json.dumps(kept_fields, separators=(",", ":")).encode(), "application/json")
