"""A cluster of `tiup cluster`: its servers are read from `meta.yaml`, and are units of systemd on their hosts."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import posixpath
import re
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from console.boundary import caps
from console.boundary.shapes import read_list, read_mapping
from console.boundary.text_file import read_text_file
from console.boundary.yaml_text import decode_yaml
from console.faults.kind import Order, Undo
from console.faults.lab import Machine
from console.model.component import SERVER_ROLES, Role, natural_sort_key
from console.model.finite_number import parse_whole
from console.model.observation import PLATFORM
from console.model.platform import TIUP_SCHEME, PlatformError
from console.model.text import clean_line
from console.observe.container_facts import ContainerFacts
from console.observe.container_source import ListPublisher, SourceOutlet
from console.observe.supervised_source import HealthReporter, supervise
from console.settings import Settings
from console.tikv.address import join_address
from console.tikv.tls import TlsAccess, load_tls

from . import lab
from .discovery import PD_PEER_PORT, Instance
from .shell import Shell
from .ssh import SshShell
from .supervisors import UNIT_SCRIPTS
from .users import User, find_account, get_own_user

POLL_S, ANSWER_DEADLINE_S = 1.0, 5.0
TIMER_MARGIN_S = 10  # the console or its watchdog reverts first, and verifies
CLOCK_TICKS_PER_S = 100  # of /proc, on every architecture
_NAME_PATTERN = re.compile(r"\w[\w.-]{0,252}", re.ASCII)  # of a cluster or a user; never an option
_HOST_PATTERN = re.compile(r"[\w:][\w.:-]{0,252}", re.ASCII)
_UNIT_BY_FAMILY = {"ticdc": "cdc"}
# By unit: the field of the port that names it, and that of its HTTP port. TiFlash is known to PD by a third one.
_PORT_FIELDS = {
    "pd": (("client_port", 2379), ("client_port", 2379), ("peer_port", PD_PEER_PORT)),
    "tikv": (("port", 20160), ("status_port", 20180)),
    "tidb": (("port", 4000), ("status_port", 10080)),
    "tiflash": (("tcp_port", 9000), ("flash_proxy_status_port", 20292), ("flash_service_port", 3930)),
    "cdc": (("port", 8300), ("port", 8300)),
    "tiproxy": (("port", 6000), ("status_port", 3080)),
}
_SHOW_UNITS = f"""echo "clock=$(date +%s.%N)"; echo "page=$(getconf PAGESIZE)"; echo '#'
for unit in $units; do
shown=$(TZ=UTC $systemctl show $unit -p LoadState,SubState,MainPID,ExecMainCode,ExecMainStatus,Result \\
  -p ExecMainStartTimestamp,ExecMainStartTimestampMonotonic)
printf '%s\\n' "$shown"; pid=${{shown#*MainPID=}}; pid=${{pid%%[!0-9]*}}
if [ -r "/proc/$pid/stat" ]; then {lab.SHOW_LIMITS}fi
if read -r stat 2>/dev/null <"/proc/$pid/stat"; then printf 'stat=%s\\n' "${{stat##*) }}"; fi; echo '#'; done"""
_EXITING_FLAG = 0x4  # of a process in /proc/PID/stat


@dataclass(frozen=True, slots=True)
class Deployment:
    """The content of `meta.yaml`. `units`: by the id of their server. `has_user_units`: they need no root."""

    instances: Mapping[str, Instance]
    units: Mapping[str, str]
    shells: Mapping[str, Shell]
    has_user_units: bool
    has_tls: bool
    user: str


def find_cluster_folder(name: str) -> Path:
    """Return the folder of a cluster; an absolute path is the folder itself. Raises PlatformError."""
    clusters = Path(os.environ.get("TIUP_HOME") or Path.home() / ".tiup", "storage", "cluster", "clusters").absolute()
    if not (os.path.isabs(name) or _NAME_PATTERN.fullmatch(name)) or not (clusters / name / "meta.yaml").is_file():
        known = ", ".join(sorted(path.parent.name for path in clusters.glob("*/meta.yaml"))) or "none"
        raise PlatformError(clean_line(f"TiUP has no cluster {name!r} in {clusters} (there are: {known})", 600))
    return clusters / name


def read_topology(folder: Path) -> Deployment:
    """Read `meta.yaml`, all of which is outside input. Raises PlatformError."""
    try:
        meta = read_mapping(
            decode_yaml(read_text_file(folder / "meta.yaml", caps.EXPERIMENT_FILE), caps.EXPERIMENT_FILE)[0]
        )
        return _parse_topology(meta, folder / "ssh" / "id_rsa")
    except (OSError, ValueError) as error:
        raise PlatformError(clean_line(f"{folder / 'meta.yaml'}: {error}", 600)) from error


def _parse_topology(meta: Mapping[str, Any], key: Path) -> Deployment:
    topology = read_mapping(meta.get("topology"))
    common, instances, units, shells = read_mapping(topology.get("global")), {}, {}, dict[str, Shell]()
    user = _read_word(meta.get("user") or common.get("user") or "tidb", "user", _NAME_PATTERN)
    for role in SERVER_ROLES:
        family = role.traits.family
        unit = _UNIT_BY_FAMILY.get(family, family)
        for number, row in enumerate(
            map(read_mapping, read_list(topology.get(f"{unit}_servers")) if unit in _PORT_FIELDS else ())
        ):
            place = f"{unit}_servers[{number}]"
            address = _read_word(row.get("host"), f"{place}.host", _HOST_PATTERN)
            host = _read_word(row.get("manage_host") or address, f"{place}.manage_host", _HOST_PATTERN)
            port, status, *more = (
                _read_port(row.get(field) or usual, f"{place}.{field}") for field, usual in _PORT_FIELDS[unit]
            )
            # A relative folder begins in the user's home, where the shell begins too.
            deployed = str(
                row.get("deploy_dir") or posixpath.join(str(common.get("deploy_dir") or "deploy"), f"{unit}-{port}")
            )
            log, data = (posixpath.join(".", deployed, str(row.get(f"{n}_dir") or n)) for n in ("log", "data"))
            dialled = tuple(join_address(address, p) for p in (port, *more))
            instance = Instance(
                f"{family}{number}",
                role,
                dialled,
                join_address(address, status),
                f"{log}/{unit}.log",
                data,
                host,
                errors=f"{log}/{unit}_stderr.log",
            )
            if instance.id in instances:
                raise ValueError(f"{place}: {dialled[0]} is listed twice")
            instances[instance.id], units[instance.id] = instance, f"{unit}-{port}.service"
            ssh_port = _read_port(row.get("ssh_port") or common.get("ssh_port") or 22, f"{place}.ssh_port")
            is_here = common.get("ssh_type") == "none"
            shells.setdefault(host, Shell(host) if is_here else SshShell(host, ssh_port, user, key))
    if not any(instance.role is Role.PD for instance in instances.values()):
        raise ValueError("topology.pd_servers lists no server")
    return Deployment(
        instances, units, shells, common.get("systemd_mode") == "user", common.get("enable_tls") is True, user
    )


def _read_word(value: object, place: str, pattern: re.Pattern[str]) -> str:
    if not isinstance(value, str) or not pattern.fullmatch(value):
        raise ValueError(f"{place}: {str(value)[:60]!r} is no name")
    return value


def _read_port(value: object, place: str) -> int:
    if (port := parse_whole(value)) is None or not 0 < port < 1 << 16:
        raise ValueError(f"{place}: {str(value)[:60]!r} is no port")
    return port


class TiupLab(lab.ProcessLab):
    """One cluster that TiUP has deployed. Raises PlatformError, TlsError."""

    def __init__(self, folder: Path, settings: Settings) -> None:
        self._topology = topology = read_topology(folder)
        self._folder = folder
        tls = self.load_tls(settings)
        super().__init__(f"tiup/{folder}", f"{TIUP_SCHEME}{folder}", folder.name, tls)
        self.option, self.shells, self.needs_root = (
            f"--tiup {folder.name}",
            topology.shells,
            not topology.has_user_units,
        )
        self._systemctl = "systemctl" if self.needs_root else "systemctl --user"
        self._confirmed: set[tuple[str, str]] = set()  # the processes of PD that have told the cluster id
        self._clock_leads: dict[str, float] = {}

    def load_tls(self, settings: Settings) -> TlsAccess:
        """The key of the authority lies beside the client's, and is never read."""
        if not self._topology.has_tls:
            return super().load_tls(settings)
        folder = self._folder / "tls"
        return load_tls(f"{folder}/ca.crt", f"{folder}/client.crt", f"{folder}/client.pem", None)

    def get_instance(self, container: str) -> Instance:
        if container not in self._topology.instances:
            raise PlatformError(f"there is no server {container}", 404)
        return self._topology.instances[container]

    def find_local_user(self, instance: Instance) -> User | None:
        if isinstance(self.shells[instance.host], SshShell):
            return None
        return find_account(self._topology.user) or get_own_user()

    # -- looking ----------------------------------------------------------------------------------------------------

    async def list_containers(self) -> list[ContainerFacts]:
        return await self._list_hosts(needs_all=True)

    async def list_reachable(self) -> list[ContainerFacts]:
        return await self._list_hosts(needs_all=False)

    async def _list_hosts(self, *, needs_all: bool) -> list[ContainerFacts]:
        answers = await asyncio.gather(*(self._ask_host(host) for host in self.shells), return_exceptions=True)
        errors = [answer for answer in answers if isinstance(answer, BaseException)]
        if errors and (needs_all or len(errors) == len(answers) or not isinstance(errors[0], PlatformError)):
            raise errors[0]
        listed = [c for answer in answers if not isinstance(answer, BaseException) for c, _ in answer]
        await self._confirm_cluster_id(listed)
        return sorted(self._apply_consent(listed), key=lambda c: natural_sort_key(c.service))

    async def inspect_container(self, container: str) -> ContainerFacts | None:
        instance = self._topology.instances.get(container)
        return (
            None if instance is None else next(c for c, _ in await self._ask_host(instance.host) if c.id == container)
        )

    async def _confirm_cluster_id(self, listed: Iterable[ContainerFacts]) -> None:
        """Once all processes of PD are new ones, it may be another cluster under the same name."""
        members = {(c.id, c.started_at) for c in listed if c.role is Role.PD and c.state == "running"}
        if members and not members & self._confirmed:
            ids = await asyncio.gather(
                *(lab.ask_cluster_id(self.pd, self.get_instance(member)) for member, _ in members)
            )
            self.cluster_id = max(ids)
        self._confirmed |= members if self.cluster_id else set()

    def _apply_consent(self, listed: Iterable[ContainerFacts]) -> list[ContainerFacts]:
        labels = self.build_labels()
        return [replace(c, labels=labels) for c in listed]

    async def _ask_host(self, host: str) -> list[tuple[ContainerFacts, dict[str, str]]]:
        """Return the servers of a host, each with all that was shown of it."""
        instances = [i for i in self._topology.instances.values() if i.host == host]
        script = f"systemctl='{self._systemctl}' units='{' '.join(self._topology.units[i.id] for i in instances)}'\n"
        blocks = lab.parse_blocks(await self.shells[host].run(script + _SHOW_UNITS, deadline_s=ANSWER_DEADLINE_S))
        if len(blocks) != len(instances) + 1:
            raise PlatformError(f"the answer of {host} about its units is not understood")
        with contextlib.suppress(ValueError):
            self._clock_leads[host] = float(blocks[0].get("clock", "")) - time.time()
        return [(self._read_unit(i, shown), blocks[0] | shown) for i, shown in zip(instances, blocks[1:], strict=True)]

    def _read_unit(self, instance: Instance, shown: Mapping[str, str]) -> ContainerFacts:
        facts = self.build_facts(instance, started_at=_read_start(shown), pid=parse_whole(shown.get("MainPID")) or 0)
        if facts.pid:
            is_paused = shown.get("stat", "")[:1] == "T"
            is_stopping = shown.get("SubState", "").startswith(("stop", "final"))
            limits = lab.read_limits(shown) if _is_alive(shown) else {}
            state = "paused" if is_paused else "running"
            return replace(facts, state=state, paused=is_paused, stopping=is_stopping, limits=limits)
        status, has_exited = parse_whole(shown.get("ExecMainStatus")) or 0, shown.get("ExecMainCode") == "1"
        return replace(
            facts,
            state="exited",
            running=False,
            exit_code=status + 128 if status and not has_exited else status,  # a signal, as a shell tells it
            oom=shown.get("Result") == "oom-kill",
            reason=f"has no unit {self._topology.units[instance.id]}" if shown.get("LoadState") == "not-found" else "",
        )

    async def read_clock_lead(self, host: str) -> float:
        return self._clock_leads.get(host, 0.0)

    async def list_machines(self) -> list[Machine]:
        await self.list_containers()
        return [Machine(host, time.time() + lead_s) for host, lead_s in self._clock_leads.items()]

    async def observe(self, outlet: SourceOutlet) -> None:
        publisher = ListPublisher(PLATFORM, outlet, ANSWER_DEADLINE_S)
        known = {i.id: self.build_facts(i, state="unobservable") for i in self._topology.instances.values()}
        waiting = set(self.shells)  # the first list has the first answer, or the silence, of every host

        async def publish(host: str, listed: list[ContainerFacts]) -> None:
            known.update({c.id: c for c in listed})
            waiting.discard(host)
            if not waiting:
                await self._confirm_cluster_id(known.values())
                publisher.publish(self._apply_consent(known.values()))

        async def poll(host: str, health: HealthReporter) -> None:
            while True:
                try:
                    answers = await self._ask_host(host)
                except PlatformError:
                    await publish(host, [replace(c, state="unobservable") for c in known.values() if c.host == host])
                    raise
                health.report_ok()
                await publish(host, [c for c, _ in answers])
                await self.log_files.mark_processes(c for c, _ in answers)
                for container, shown in answers:
                    if _is_alive(shown):
                        lab.emit_usage(outlet, container.name, *_read_usage(shown), shown)
                await outlet.clock.sleep(POLL_S)

        async with asyncio.TaskGroup() as group:
            for host in self.shells:
                health = HealthReporter(f"{PLATFORM}@{host}", outlet.emit, outlet.clock, ANSWER_DEADLINE_S)
                group.create_task(supervise(health.name, health, partial(poll, host, health)))

    # -- acting -----------------------------------------------------------------------------------------------------

    async def plan_signal(self, target: ContainerFacts, order: Order, *, ends_process: bool) -> Undo:
        return {"id": order.id, "seconds": int(order.duration_s) + TIMER_MARGIN_S, "ends_process": ends_process}

    async def begin_signal(self, undo: Undo) -> None:
        script = self._format(undo["container"], UNIT_SCRIPTS.start if undo["ends_process"] else _RESUME_UNIT)
        await self.get_shell(undo["host"]).arm_timer(undo["id"], undo["seconds"], script, as_root=self.needs_root)

    async def end_signal(self, undo: Undo) -> None:
        """The timer stays until the unit runs."""
        if undo["ends_process"]:
            facts = await self.inspect_container(undo["container"])
            if facts is not None and (not facts.running or facts.stopping):
                return
        await self.get_shell(undo["host"]).cancel_timer(undo["id"], as_root=self.needs_root)

    async def kill(self, container: str) -> None:
        await self._run(container, UNIT_SCRIPTS.kill)

    async def stop(self, container: str, grace_s: int) -> None:
        await self._run(container, f"grace={grace_s:d}\n{UNIT_SCRIPTS.stop}", grace_s)

    async def start(self, container: str) -> None:
        await self._run(container, UNIT_SCRIPTS.start)

    async def pause(self, container: str) -> None:
        await self._run(container, "$systemctl kill -s STOP $unit")

    async def unpause(self, container: str) -> None:
        await self._run(container, _RESUME_UNIT)

    def _format(self, container: str, script: str) -> str:
        return f"systemctl='{self._systemctl}' unit={self._topology.units[self.get_instance(container).id]}\n{script}"

    async def _run(self, container: str, script: str, longer_s: float = 0.0) -> None:
        shell, deadline_s = self.shells[self.get_instance(container).host], 2 * ANSWER_DEADLINE_S + 1.5 * longer_s
        await shell.run(self._format(container, script), as_root=self.needs_root, deadline_s=deadline_s)


_RESUME_UNIT = "$systemctl kill -s CONT $unit"


def _read_start(shown: Mapping[str, str]) -> str:
    """Return the start of a unit's process. systemd tells whole seconds, so its monotonic time tells two apart."""
    try:
        started = datetime.strptime(shown.get("ExecMainStartTimestamp", ""), "%a %Y-%m-%d %H:%M:%S UTC").replace(
            tzinfo=UTC
        )
    except ValueError:
        return ""
    return started.replace(
        microsecond=(parse_whole(shown.get("ExecMainStartTimestampMonotonic")) or 0) % 1_000_000
    ).isoformat()


def _is_alive(shown: Mapping[str, str]) -> bool:
    """Return whether a process was alive after its limits were read. One that ends shows those of its host."""
    fields = shown.get("stat", "").split()
    return len(fields) > 6 and not (parse_whole(fields[6]) or 0) & _EXITING_FLAG


def _read_usage(shown: Mapping[str, str]) -> tuple[float, int]:
    """Return the CPU seconds and the bytes of memory in the fields of /proc/PID/stat behind the name (proc(5))."""
    fields = [parse_whole(word) or 0 for word in itertools.chain(shown["stat"].split(), "0" * 22)]
    return (fields[11] + fields[12]) / CLOCK_TICKS_PER_S, fields[21] * (parse_whole(shown.get("page")) or 0)
