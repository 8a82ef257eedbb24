"""`ProcessLab`, the base class for local and remote bare-process labs. It handles consent, facts and logs."""

import asyncio
import contextlib
import copy
import json
import math
import os
import re
import time
from abc import abstractmethod
from collections.abc import Iterable, Mapping
from functools import cached_property
from pathlib import Path
from shlex import quote
from typing import Any, Self

from console.faults.cross_platform.process import RestartPlan, SignalPlan, SignalUndo
from console.faults.kind import InjectionSpec
from console.faults.lab import Lab, ProcessControl
from console.model.crash import LoggedEnd
from console.model.observation import PLATFORM, Observation
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.monitor.observe.instance_source import SourceSink
from console.settings import get_state_dir
from console.tikv.address import split_address
from console.util.finite_number import parse_int
from console.util.input import caps
from console.util.input.shapes import read_mapping
from console.util.input.text_file import read_file
from console.util.structs import replace

from .faults.control_groups import NO_LIMIT
from .local.discovery import LOOPBACK_HOST, ServerSpec
from .log_files import FileTail, LogFiles, read_local_tail, read_remote_tail
from .shell import Shell
from .users import User, open_as

CLUSTER_FOLDER = "clusters"  # relative to the data directory
MAX_LOG_BYTES = 500_000
DEVICE_PATTERN = re.compile(r"\d+:\d+", re.ASCII)
# Prints `NAME=VALUE` lines for process $pid: its CPU and memory limits, the counters in `cpu.stat`, and `memory_group`,
# the directory of its memory cgroup. Each list of files covers cgroup v2 and v1, and missing files are skipped.
# `find_group`, which sets $group, is defined for every script in shell.py.
SHOW_LIMITS = """show_files() {
  for file; do
    if [ -r "$group/$file" ] && read -r value <"$group/$file"; then echo "$file=$value"; fi
  done
}
find_group $pid cpu
show_files cpu.max cpu.cfs_quota_us cpu.cfs_period_us
if [ -r "$group/cpu.stat" ]; then
  while read -r name value; do echo "$name=$value"; done <"$group/cpu.stat"
fi
find_group $pid memory
show_files memory.max memory.limit_in_bytes
printf 'memory_group=%s\\n' "$group"
"""


class ProcessLab(Lab, ProcessControl):
    """A cluster of bare processes.

    Bare processes have no labels that could mark them as a test cluster. Faults are therefore allowed only after
    `chaos-console allow` has recorded consent for the cluster ID.

    A *server* is a PD, TiKV or other cluster member that outlives its processes. Its `ServerSpec` (`instance`) says
    where it is, and its `InstanceFacts` what state it is in. Its ID is what the `Lab` interface and revert plans call
    `container`.
    """

    platform = "processes"
    cli_option: str  # the command line option that selects this lab
    id_failure = "no PD member is running"  # why the cluster ID is unknown, and how to fix that
    shells: Mapping[str, Shell]  # by host
    needs_root = False  # whether signaling and starting servers requires root
    sees_all_users = False  # set by `allow` to include users not covered by an earlier consent
    selected_host = ""  # set by `at_host`

    @cached_property
    def log_files(self) -> LogFiles:
        """The reader for the servers' crash logs."""
        return LogFiles(self._read_file_tail, self.get_instance)

    @abstractmethod
    def find_local_user(self, instance: ServerSpec) -> User | None:
        """Return the user of a local server. Returns None for a remote server, which runs as the SSH user."""

    async def _read_file_tail(self, instance: ServerSpec, path: str, *, offset: int, max_bytes: int) -> FileTail | None:
        if user := self.find_local_user(instance):
            return await asyncio.to_thread(read_local_tail, user, path, offset, max_bytes)
        return await read_remote_tail(self.get_shell(instance.host), path, offset, max_bytes)

    async def find_data_device(self, instance: ServerSpec) -> str:
        """Return `MAJOR:MINOR` of a server's data device, or an empty string if unknown. Raises PlatformError."""
        if user := self.find_local_user(instance):
            return await asyncio.to_thread(_read_device, user, instance.data or ".")
        script = f"findmnt -rno MAJ:MIN -T {quote(instance.data or '.')} | tail -n 1"
        device = (await self.get_shell(instance.host).run(script)).strip()
        return device if DEVICE_PATTERN.fullmatch(device) else ""

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        return await self.log_files.read_crash_log(ended, get_start_time(ended))

    @property
    def hosts(self) -> tuple[str, ...]:
        return tuple(self.shells)

    def at_host(self, host: str) -> Self:
        if host == self.selected_host:
            return self
        lab_copy = copy.copy(self)
        lab_copy.selected_host = host
        return lab_copy

    def find_control(self, server_id: str) -> ProcessControl:
        return self

    async def restart(self, server_id: str, grace_s: int) -> None:
        await self.stop(server_id, grace_s)
        await self.start(server_id)

    @abstractmethod
    def get_instance(self, server_id: str) -> ServerSpec:
        """Return a server by ID. Raises PlatformError."""

    @abstractmethod
    async def plan_signal(self, target: InstanceFacts, spec: InjectionSpec, *, ends_process: bool) -> SignalPlan:
        """Return the data needed to revert a pause or termination. Raises PlatformError if it could not be reverted."""

    async def begin_signal(self, undo: SignalUndo) -> None:
        """Run before a process is paused or terminated."""

    async def end_signal(self, undo: SignalUndo) -> None:
        """Clean up after a pause or termination has been reverted."""

    def restore_server(self, undo: RestartPlan) -> None:
        """Restore a server's entry from its revert plan, so that another process can revert the fault."""

    def keep_pre_fault_server(self, undo: RestartPlan) -> None:
        """Restore a server's entry like `restore_server`, and remember how the server ran before the fault.

        Until `end_signal` is called, that saved state is used to stop and start the server.
        """

    def get_shell(self, host: str) -> Shell:
        """Return the shell of a host. Raises PlatformError."""
        if host not in self.shells:
            raise PlatformError(f"the cluster has no host {host}")
        return self.shells[host]

    @property
    def missing_permission(self) -> str:  # type: ignore[override] # it names this very cluster
        """The reason why faults are not allowed, and how to allow them."""
        if not self.cluster_id:
            return f"consent requires the cluster ID, which is unknown: {self.id_failure}"
        return f"faults are not allowed in this cluster; `chaos-console allow {self.cli_option}` allows them"

    @property
    def is_allowed(self) -> bool:
        """Whether the operator has allowed faults in this cluster."""
        return bool(self.cluster_id) and self._consent_path.exists()

    @property
    def _consent_path(self) -> Path:
        return get_cluster_folder() / f"{self.cluster_id}.allowed"

    def read_allowed_users(self) -> frozenset[int] | None:
        """Return the UIDs that the consent covers, or None if there is no consent or it lists no users."""
        users = self._read_consent().get("users")
        if not isinstance(users, list):
            return None
        return frozenset(user for user in users if isinstance(user, int))

    def limit_consent(self, users: Iterable[int]) -> None:
        """Add the user list to a consent record that lacks one, such as a record from an earlier version."""
        if consent := self._read_consent():
            with contextlib.suppress(OSError):  # injection is blocked anyway if the directory is not writable
                write_atomically(self._consent_path, json.dumps({**consent, "users": sorted(users)}).encode())

    def _read_consent(self) -> Mapping[str, Any]:
        try:
            return read_mapping(json.loads(read_file(self._consent_path, caps.OWN_FILE)))
        except OSError, ValueError:
            return {}

    async def connect(self) -> None:
        """Check that the servers can be listed, and read the cluster ID. Raises PlatformError."""
        await self.list_reachable()

    async def rediscover(self) -> list[InstanceFacts]:
        """Return the reachable servers from a fresh search, ignoring cached results. Raises PlatformError."""
        return await self.list_reachable()

    async def wait_for_cluster_id(self) -> None:
        """Wait briefly for a starting or busy PD to report the cluster ID."""

    def list_notes(self) -> list[str]:
        """Return notices about the server list, such as servers that are not monitored."""
        return []

    def list_users(self) -> list[User]:
        """Return the users that run the local servers, so that consent can be limited to their processes."""
        return []

    def set_allowed(self, is_allowed: bool, actor: str) -> None:
        """Record or withdraw the operator's consent. Raises OSError."""
        if not is_allowed:
            self._consent_path.unlink(missing_ok=True)
            return
        users = sorted({user.uid for user in self.list_users()})
        consent = {"who": actor, "at": time.time(), "users": users or None}
        write_atomically(self._consent_path, json.dumps(consent).encode())

    def build_labels(self) -> dict[str, str]:
        """Return the label that tells the safety checks that faults are allowed, or no labels without consent."""
        return {ALLOW_LABEL: "true"} if self.is_allowed else {}

    def describe_start(self) -> str:
        notes = self.list_notes()
        if not self.is_allowed:
            notes = [f"observing only: {self.missing_permission}", *notes]
        return "; ".join(notes)

    def build_facts(self, instance: ServerSpec, **process_fields: Any) -> InstanceFacts:
        """Build a server's `InstanceFacts`, with `process_fields` such as `started_at` or `pid` added."""
        host, port = split_address(instance.status)
        # PD may know a loopback server as `localhost`.
        localhost_addresses = [a.replace(LOOPBACK_HOST, "localhost") for a in instance.addresses if LOOPBACK_HOST in a]
        facts = InstanceFacts(
            id=instance.id,
            name=instance.name,
            service=instance.name,
            role=instance.role,
            project=self.project,
            labels=self.build_labels(),
            published={instance.role.health_port: (host, port)} if port else {},
            addresses=(*instance.addresses, *localhost_addresses),
            host=instance.host,
            zone=instance.zone,
            site_labels=instance.site_labels,
        )
        return replace(facts, **process_fields)

    async def open_port(self, facts: InstanceFacts, port: int) -> tuple[str, int]:
        """Return the server's client address. `port` is only used if that address has no port."""
        instance = self.get_instance(facts.id)
        host, own_port = split_address(instance.listening or instance.client_address)
        return host, own_port or port

    async def read_log_tail(self, server_id: str, lines: int) -> str:
        instance = self.get_instance(server_id)
        if not instance.log:
            raise PlatformError(f"{instance.name} does not log to a file")
        tail = await self._read_file_tail(instance, instance.log, offset=0, max_bytes=MAX_LOG_BYTES)
        if tail is None:
            raise PlatformError(f"{instance.log} cannot be read")
        return "".join(tail.text.splitlines(keepends=True)[-lines:])

    async def disconnect(self) -> None:
        await self.close()
        for shell in self.shells.values():
            await shell.close()


def get_start_time(facts: InstanceFacts) -> float:
    """Return when a process started, or infinity if that is unknown, so that no log output is attributed to it."""
    return facts.started_s or math.inf


def get_cluster_folder() -> Path:
    """Return the directory that holds per-cluster state files, which are named by cluster ID."""
    return get_state_dir() / CLUSTER_FOLDER


def write_atomically(path: Path, content: bytes) -> None:
    """Atomically replace a file, with owner-only permissions. Raises OSError."""
    get_state_dir().mkdir(0o700, parents=True, exist_ok=True)
    path.parent.mkdir(0o700, exist_ok=True)
    draft = path.with_name(f"{path.name}.{time.monotonic_ns()}")
    draft.touch(0o600)
    draft.write_bytes(content)
    draft.replace(path)


def _read_device(user: User, path: str) -> str:
    try:
        folder = open_as(user, path)
    except OSError:
        return ""
    device = os.fstat(folder).st_dev
    os.close(folder)
    return f"{os.major(device)}:{os.minor(device)}"


def parse_blocks(text: str) -> list[dict[str, str]]:
    """Parse a script's output into blocks of `NAME=VALUE` lines. A line containing only `#` ends a block.

    Lines are split on line feeds only, because untrusted values may contain any other character.
    """
    blocks: list[dict[str, str]] = [{}]
    for line in text.split("\n"):
        if line == "#":
            blocks.append({})
        else:
            name, _, value = line.partition("=")
            blocks[-1][name] = value
    return blocks[:-1]


def read_limits(properties: Mapping[str, str]) -> dict[str, int]:
    """Convert `SHOW_LIMITS` output to the limit names used in recordings. 0 means unlimited."""
    quota, _, period = properties.get("cpu.max", "").partition(" ")
    memory = parse_int(properties.get("memory.max") or properties.get("memory.limit_in_bytes")) or 0
    return {
        "CpuQuota": max(0, parse_int(quota or properties.get("cpu.cfs_quota_us")) or 0),
        "CpuPeriod": parse_int(period or properties.get("cpu.cfs_period_us")) or 0,
        "Memory": memory if memory < NO_LIMIT else 0,
    }


def emit_usage(sink: SourceSink, name: str, cpu_s: float, memory: int, properties: Mapping[str, str]) -> None:
    """Emit a process's CPU time and memory usage, along with the counters from `SHOW_LIMITS`."""
    throttled_us = parse_int(properties.get("throttled_usec")) or 0  # cgroup v2; v1 reports nanoseconds
    throttled_ns = parse_int(properties.get("throttled_time")) or 1000 * throttled_us
    counters = {
        "cpu_total_ns": int(cpu_s * 1e9),
        "mem": memory,
        "mem_limit": read_limits(properties)["Memory"],
        "throttled_ns": throttled_ns,
        "throttled_periods": parse_int(properties.get("nr_throttled")) or 0,
        "disk_written": parse_int(properties.get("write_bytes")) or 0,
    }
    sink.emit(Observation(sink.clock.now(), PLATFORM, f"stats/{name}", counters))
