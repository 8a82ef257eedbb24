"""Converts `--set` values to the settings that the simulator models."""

from collections.abc import Mapping

from console.model.scratch import HEALTH_CHECK_KEY, PROXY_SCOPE, ScratchSpec, ScratchSpecError, parse_setting
from console.model.servers.election_advice import LEASE_KEY, TICK_KEY
from console.model.servers.election_settings import PdSettings, RaftSettings
from console.util.go_duration import parse_go_duration

MIN_DURATION_S = 0.01
MAX_VALUE = 3600
MIN_PD_ELECTION_TICKS = 5
_HEARTBEAT_KEY = "raftstore.raft-heartbeat-ticks"
_ELECTION_KEY = "raftstore.raft-election-timeout-ticks"
_MIN_ELECTION_KEY = "raftstore.raft-min-election-timeout-ticks"
_MAX_ELECTION_KEY = "raftstore.raft-max-election-timeout-ticks"
_MODELED_KEYS = {
    "tikv": (TICK_KEY, LEASE_KEY, _HEARTBEAT_KEY, _ELECTION_KEY, _MIN_ELECTION_KEY, _MAX_ELECTION_KEY),
    "pd": ("tick-interval", "election-interval", "lease"),
    PROXY_SCOPE: (HEALTH_CHECK_KEY,),
}


def read_election_settings(spec: ScratchSpec) -> tuple[RaftSettings, PdSettings]:
    """Return the settings of the stores and PD.

    Raises ScratchSpecError for a key that is not modeled, or for values with which a real server would not start.
    """
    spec.check()
    for setting in map(parse_setting, spec.settings):
        if setting.key not in _MODELED_KEYS.get(setting.servers, ()):
            raise ScratchSpecError(
                f"the simulator does not model {setting.servers}:{setting.key}; it supports proxy.health-check, and "
                "the election and lease settings of all stores or all PD members. Use a scratch lab for other settings"
            )
    return _read_raft(spec.list_chosen("tikv")), _read_pd(spec.list_chosen("pd"))


def _read_raft(values: Mapping[str, object]) -> RaftSettings:
    default = RaftSettings()
    ticks = _read_count(values, _ELECTION_KEY, default.election_ticks)
    raft = RaftSettings(
        tick_s=_read_duration(values, TICK_KEY, default.tick_s),
        heartbeat_ticks=_read_count(values, _HEARTBEAT_KEY, default.heartbeat_ticks),
        election_ticks=ticks,
        min_election_ticks=_read_count(values, _MIN_ELECTION_KEY, ticks),
        max_election_ticks=_read_count(values, _MAX_ELECTION_KEY, 2 * ticks),
        lease_s=_read_duration(values, LEASE_KEY, default.lease_s),
    )
    if not raft.heartbeat_ticks < ticks <= raft.min_election_ticks < raft.max_election_ticks:
        raise ScratchSpecError("TiKV requires heartbeat ticks < election ticks <= minimum ticks < maximum ticks")
    max_lease_ms = round(1000 * raft.tick_s * (ticks - 1))
    if round(1000 * raft.lease_s) > max_lease_ms:
        raise ScratchSpecError(f"the lease outlasts the election timeout; add --set {LEASE_KEY}={max_lease_ms}ms")
    return raft


def _read_pd(values: Mapping[str, object]) -> PdSettings:
    default = PdSettings()
    pd = PdSettings(
        tick_s=_read_duration(values, "tick-interval", default.tick_s),
        election_s=_read_duration(values, "election-interval", default.election_s),
        lease_s=_read_count(values, "lease", int(default.lease_s)),
    )
    if round(pd.election_s / pd.tick_s, 3) < MIN_PD_ELECTION_TICKS:
        raise ScratchSpecError(f"pd:election-interval must be at least {MIN_PD_ELECTION_TICKS} times pd:tick-interval")
    return pd


def _read_count(values: Mapping[str, object], key: str, default: int) -> int:
    value = values.get(key, default)
    if type(value) is not int or not 1 <= value <= MAX_VALUE:
        raise ScratchSpecError(f"{key} must be a whole number from 1 to {MAX_VALUE}, got {value!r}")
    return value


def _read_duration(values: Mapping[str, object], key: str, default_s: float) -> float:
    if key not in values:
        return default_s
    message = f"{key} must be a duration from 10ms to 1h, got {values[key]!r}"
    try:
        seconds = parse_go_duration(str(values[key]))
    except ValueError as error:
        raise ScratchSpecError(message) from error
    if not MIN_DURATION_S <= seconds <= MAX_VALUE:
        raise ScratchSpecError(message)
    return seconds
