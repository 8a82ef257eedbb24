"""The HAProxy container of a scratch lab. It has no Compose labels, so it is neither monitored nor a fault target."""

import os
from collections.abc import Mapping

from console.faults.scratch.host import ProgressListener
from console.faults.scratch.record import ScratchRecord
from console.faults.scratch.sql_proxy import PROXY_MEMORY_BYTES, Backend, format_proxy_config
from console.model.component import Role
from console.model.scratch import PROXY_NAME

from .engine import Engine, EngineError
from .images import pull_missing

PROXY_LABEL = "chaos-console.sql-proxy"  # set to the lab name
IMAGE_VARIABLE = "HAPROXY_IMAGE"
DEFAULT_IMAGE = "haproxy:2.8-alpine"
SQL_PORT = Role.TIDB.traits.client_port
STATUS_PORT = Role.TIDB.traits.port
OPEN_FILES = 10_000  # HAProxy exits unless it can open two sockets for each allowed connection
# The official image does not run as root, so its config file goes on a tmpfs that every user can write.
_CONFIG_FOLDER = "/config"
_START = f'printf %s "$CONFIG" >{_CONFIG_FOLDER}/haproxy.cfg && exec "$@"'
_COMMAND = ("haproxy", "-db", "-f", f"{_CONFIG_FOLDER}/haproxy.cfg")


def choose_image() -> str:
    return os.environ.get(IMAGE_VARIABLE) or DEFAULT_IMAGE


async def provide_image(engine: Engine, image: str, emit: ProgressListener, stall_s: float) -> None:
    """Pull the image if it is missing. Raises EngineError."""
    try:
        await pull_missing(engine, [image], emit, stall_s)
    except EngineError as error:
        remedy = f"run `docker pull {DEFAULT_IMAGE}`, set {IMAGE_VARIABLE} to an image with haproxy, or use --tidb 1"
        raise EngineError(f"several TiDB servers require HAProxy ({error}); {remedy}") from error


async def create_container(engine: Engine, record: ScratchRecord, name: str, addresses: Mapping[str, str]) -> None:
    """Create the container without starting it. Raises EngineError.

    Args:
        addresses: The static address of each server, or an empty mapping to use names.
    """
    backends = [
        Backend(server, f"{addresses.get(server, server)}:{SQL_PORT}", STATUS_PORT) for server in record.spec.tidb_names
    ]
    config = format_proxy_config(
        f"0.0.0.0:{SQL_PORT}", backends, has_http_check=record.spec.has_http_health_check, follows_dns=not addresses
    )
    port = f"{SQL_PORT}/tcp"
    body = {
        "Entrypoint": ["/bin/sh", "-c", _START, PROXY_NAME],
        "Env": [f"CONFIG={config}"],
        "Labels": {PROXY_LABEL: record.name},
        "ExposedPorts": {port: {}},
        "HostConfig": {
            "NetworkMode": record.name,
            "PortBindings": {port: [{"HostIp": "127.0.0.1", "HostPort": str(record.ports[PROXY_NAME].client)}]},
            "Memory": PROXY_MEMORY_BYTES,
            "MemorySwap": PROXY_MEMORY_BYTES,
            "Ulimits": [{"Name": "nofile", "Soft": OPEN_FILES, "Hard": OPEN_FILES}],
            "Tmpfs": {_CONFIG_FOLDER: "size=64k,mode=1777"},
            "RestartPolicy": {"Name": "no"},
        },
    }
    await engine.create(name, record.programs[PROXY_NAME], list(_COMMAND), body)
