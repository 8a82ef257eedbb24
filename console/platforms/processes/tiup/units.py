"""The script that prints the state of a host's systemd units, and functions that parse its output."""

from collections.abc import Mapping
from datetime import UTC, datetime

from console.model.crash import SIGNAL_BASE, EndReason
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.lab import SHOW_LIMITS, read_limits
from console.util.finite_number import parse_int
from console.util.structs import replace

# Prints one block for the host, then one for each unit in $units.
SHOW_UNITS = f"""echo "clock=$(date +%s.%N)"; echo "page=$(getconf PAGESIZE)"; echo '#'
for unit in $units; do
shown=$(TZ=UTC $systemctl show $unit -p LoadState,SubState,MainPID,ExecMainCode,ExecMainStatus,Result \\
  -p ExecMainStartTimestamp,ExecMainStartTimestampMonotonic)
printf '%s\\n' "$shown"; pid=${{shown#*MainPID=}}; pid=${{pid%%[!0-9]*}}
if [ -r "/proc/$pid/stat" ]; then {SHOW_LIMITS}fi
if read -r stat 2>/dev/null <"/proc/$pid/stat"; then printf 'stat=%s\\n' "${{stat##*) }}"; fi; echo '#'; done"""
CLOCK_TICKS_PER_S = 100  # the unit of /proc CPU times on every architecture
_EXITED_CODE = "1"  # the ExecMainCode of a process that exited rather than being killed by a signal
_EXITING_FLAG = 0x4
# Field indexes in /proc/PID/stat, counted from the field after the program name (proc(5)).
_FLAGS_FIELD = 6
_USER_TICKS_FIELD = 11
_SYSTEM_TICKS_FIELD = 12
_RESIDENT_PAGES_FIELD = 21


def read_pid(properties: Mapping[str, str]) -> int:
    """Return a unit's main PID, or 0 if it has none."""
    return parse_int(properties.get("MainPID")) or 0


def add_unit_state(server: InstanceFacts, unit: str, properties: Mapping[str, str]) -> InstanceFacts:
    """Return a server's facts, updated with the state of its unit."""
    facts = replace(server, started_at=_read_start(properties), pid=read_pid(properties))
    if facts.pid:
        is_paused = properties.get("stat", "").startswith("T")
        limits = read_limits(properties) if is_alive(properties) else {}
        return replace(
            facts,
            state="paused" if is_paused else "running",
            paused=is_paused,
            stopping=properties.get("SubState", "").startswith(("stop", "final")),
            limits=limits,
        )
    return replace(
        facts,
        state="exited",
        running=False,
        exit_code=_read_exit_code(properties),
        oom=properties.get("Result") == "oom-kill",
        reason=_explain_missing_status(unit, properties),
    )


def is_alive(properties: Mapping[str, str]) -> bool:
    """Return whether the process was still alive after its limits were read.

    If it was exiting, the limits are invalid, because an exiting process reports the host's limits.
    """
    flags = _read_stat_field(properties, _FLAGS_FIELD)
    return flags is not None and not flags & _EXITING_FLAG


def read_cpu_seconds(properties: Mapping[str, str]) -> float:
    """Return the total CPU time of the unit's main process."""
    ticks = sum(_read_stat_field(properties, field) or 0 for field in (_USER_TICKS_FIELD, _SYSTEM_TICKS_FIELD))
    return ticks / CLOCK_TICKS_PER_S


def read_memory_bytes(properties: Mapping[str, str]) -> int:
    """Return the resident memory of the unit's main process.

    `properties` must include the host's page size (`page`), from the first block that `SHOW_UNITS` prints.
    """
    pages = _read_stat_field(properties, _RESIDENT_PAGES_FIELD) or 0
    return pages * (parse_int(properties.get("page")) or 0)


def _read_stat_field(properties: Mapping[str, str], field: int) -> int | None:
    fields = properties.get("stat", "").split()
    return parse_int(fields[field]) if field < len(fields) else None


def _explain_missing_status(unit: str, properties: Mapping[str, str]) -> str:
    """Return an empty string if the unit has an exit status. systemd discards that of a disabled unit."""
    if properties.get("LoadState") == "not-found":
        return f"has no unit {unit}"
    return "" if parse_int(properties.get("ExecMainCode")) else EndReason.EXITED


def _read_exit_code(properties: Mapping[str, str]) -> int:
    status = parse_int(properties.get("ExecMainStatus")) or 0
    is_signal = status != 0 and properties.get("ExecMainCode") != _EXITED_CODE
    return SIGNAL_BASE + status if is_signal else status


def _read_start(properties: Mapping[str, str]) -> str:
    """Return the start time of the unit's process.

    systemd reports whole seconds, so the microseconds are taken from the monotonic timestamp to distinguish quick
    restarts.
    """
    timestamp = properties.get("ExecMainStartTimestamp", "")
    try:
        started = datetime.strptime(timestamp, "%a %Y-%m-%d %H:%M:%S UTC").replace(tzinfo=UTC)
    except ValueError:
        return ""
    monotonic_us = parse_int(properties.get("ExecMainStartTimestampMonotonic")) or 0
    return started.replace(microsecond=monotonic_us % 1_000_000).isoformat()
