"""PD's configuration, with v8.5.5 defaults (tests/records/pd-api-samples), updates and temporary overrides."""

import copy
import re
from typing import Any

from console.util import go_duration

Json = dict[str, Any]

# docs/facts/tikv.md 1.3: only these may be set with ttlSecond.
TTL_KEYS = frozenset(
    {
        "schedule.max-snapshot-count",
        "schedule.max-pending-peer-count",
        "schedule.max-merge-region-size",
        "schedule.max-merge-region-keys",
        "schedule.leader-schedule-limit",
        "schedule.region-schedule-limit",
        "schedule.replica-schedule-limit",
        "schedule.merge-schedule-limit",
        "schedule.hot-region-schedule-limit",
        "schedule.scheduler-max-waiting-operator",
        "schedule.enable-location-replacement",
        "schedule.enable-tikv-split-region",
        "default-add-peer",
        "default-remove-peer",
    }
)

_SCHEDULE_DEFAULTS: Json = {
    "max-snapshot-count": 64,
    "max-pending-peer-count": 64,
    "max-merge-region-size": 54,
    "max-merge-region-keys": 540000,
    "split-merge-interval": "1h0m0s",
    "switch-witness-interval": "1h0m0s",
    "enable-one-way-merge": "false",
    "enable-cross-table-merge": "true",
    "patrol-region-interval": "10ms",
    "max-store-down-time": "30m0s",
    "max-store-preparing-time": "48h0m0s",
    "leader-schedule-limit": 4,
    "leader-schedule-policy": "count",
    "region-schedule-limit": 2048,
    "witness-schedule-limit": 4,
    "replica-schedule-limit": 64,
    "merge-schedule-limit": 8,
    "hot-region-schedule-limit": 4,
    "affinity-schedule-limit": 0,
    "hot-region-cache-hits-threshold": 3,
    "store-limit": {},
    "tolerant-size-ratio": 0,
    "low-space-ratio": 0.8,
    "high-space-ratio": 0.7,
    "region-score-formula-version": "v2",
    "scheduler-max-waiting-operator": 5,
    "enable-remove-down-replica": "true",
    "enable-replace-offline-replica": "true",
    "enable-make-up-replica": "true",
    "enable-remove-extra-replica": "true",
    "enable-location-replacement": "true",
    "enable-debug-metrics": "false",
    "enable-joint-consensus": "true",
    "enable-tikv-split-region": "true",
    "enable-heartbeat-breakdown-metrics": "true",
    "enable-heartbeat-concurrent-runner": "true",
    "slow-store-evicting-affected-store-ratio-threshold": 0.3,
    "store-limit-version": "v1",
    "enable-diagnostic": "true",
    "enable-witness": "false",
    "max-movable-hot-peer-size": 512,
    "halt-scheduling": "false",
}
_PD_SERVER_DEFAULTS: Json = {
    "use-region-storage": "true",
    "max-gap-reset-ts": "24h0m0s",
    "key-type": "table",
    "runtime-services": "",
    "metric-storage": "",
    "dashboard-address": "auto",
    "flow-round-by-digit": 3,
    "min-resolved-ts-persistence-interval": "1s",
    "server-memory-limit": 0,
    "server-memory-limit-gc-trigger": 0.7,
    "enable-gogc-tuner": "false",
    "gc-tuner-threshold": 0.6,
    "block-safe-point-v1": "false",
}


class ConfigError(ValueError):
    """An invalid config update. The message is the body of PD's 400 response."""


def parse_go_duration(text: str) -> float:
    """Parse a Go duration such as `30m0s` into seconds. Raises `ConfigError` if it is invalid."""
    try:
        return go_duration.parse_go_duration(text)
    except ValueError as error:
        raise ConfigError(str(error)) from error


def format_go_duration(seconds: float) -> str:
    """Format seconds as Go does: `30m0s`, `1h0m0s`, `5s`, `30.864s`, `10ms`."""
    if 0 < seconds < 1:
        return f"{round(seconds * 1e3, 6):g}ms"
    whole_minutes, rest_s = divmod(round(seconds, 9), 60)
    seconds_text = f"{rest_s:.9f}".rstrip("0").rstrip(".") or "0"
    minutes = int(whole_minutes)
    if minutes >= 60:
        return f"{minutes // 60}h{minutes % 60}m{seconds_text}s"
    return f"{minutes}m{seconds_text}s" if minutes else f"{seconds_text}s"


class PdConfig:
    """The part of PD's configuration that all members share through etcd."""

    def __init__(self, replicas: int, location_labels: str = "") -> None:
        self.parts: Json = {
            "schedule": copy.deepcopy(_SCHEDULE_DEFAULTS),
            "replication": {
                "max-replicas": replicas,
                "location-labels": location_labels,
                "strictly-match-label": "false",
                "enable-placement-rules": "true",
                "enable-placement-rules-cache": "false",
                "isolation-level": "",
            },
            "pd-server": copy.deepcopy(_PD_SERVER_DEFAULTS),
            "cluster-version": "8.5.5",
            "replication-mode": {"replication-mode": "majority"},
        }
        default = {
            "group_id": "pd",
            "id": "default",
            "start_key": "",
            "end_key": "",
            "role": "voter",
            "is_witness": False,
            "count": replicas,
        }
        if location_labels:
            default["location_labels"] = location_labels.split(",")
        self.rules: dict[tuple[str, str], Json] = {("pd", "default"): default}
        self._temporary_values: dict[str, tuple[Any, float]] = {}  # key -> (value, expiration time)

    # -- reading ---------------------------------------------------------------------------------------------------

    def get_number(self, key: str, now: float) -> float:
        """Return the effective value of a numeric `schedule` setting, including temporary overrides."""
        value = self._get_value(key, now)
        return float(value) if isinstance(value, (int, float)) and not isinstance(value, bool) else 0.0

    def is_enabled(self, key: str, now: float) -> bool:
        """Return the effective value of a boolean `schedule` setting, including temporary overrides."""
        return str(self._get_value(key, now)).lower() == "true"

    def _get_value(self, key: str, now: float) -> Any:
        temporary_value = self._temporary_values.get(f"schedule.{key}")
        if temporary_value is not None and temporary_value[1] > now:
            return temporary_value[0]
        return self.parts["schedule"].get(key)

    @property
    def replicas(self) -> int:
        """The number of voters that placement rules require per region. Rules for key ranges are ignored."""
        return sum(rule["count"] for rule in self.list_voter_rules())

    def list_voter_rules(self) -> list[Json]:
        """Return the voter rules that cover all keys and are not overridden by a later rule in their group."""
        selected: list[Json] = []
        for rule in sorted(self.rules.values(), key=lambda rule: (rule.get("index") or 0, rule["id"])):
            if rule["start_key"] or rule["end_key"]:
                continue
            if rule.get("override"):
                selected = [earlier for earlier in selected if earlier["group_id"] != rule["group_id"]]
            selected.append(rule)
        return [rule for rule in selected if rule["role"] != "learner"]

    @property
    def down_after_s(self) -> float:
        """`max-store-down-time` in seconds. No minimum is enforced."""
        try:
            return parse_go_duration(str(self.parts["schedule"]["max-store-down-time"]))
        except ConfigError:
            return 1800.0

    # -- editing ---------------------------------------------------------------------------------------------------

    def update_values(self, changes: Json) -> None:
        """Apply a `POST /config` body atomically. Accepts dotted keys, bare keys and nested sections.

        Raises `ConfigError` for an unknown key or invalid value.
        """
        draft = copy.deepcopy(self.parts)
        for key, value in changes.items():
            part, name = self._locate_key(key)
            if name is None:
                if not isinstance(value, dict):
                    raise ConfigError(f"cannot update config prefix {key}")
                for inner_key, inner_value in value.items():
                    self._assign_value(draft, part, inner_key, inner_value)
            else:
                self._assign_value(draft, part, name, value)
        if draft["replication"] != self.parts["replication"]:
            self._update_default_rule(draft["replication"])
        self.parts = draft

    def _update_default_rule(self, replication: Json) -> None:
        """Copy the replication config to the default rule, as PD does."""
        if (rule := self.rules.get(("pd", "default"))) is None:
            return
        rule["count"] = int(replication["max-replicas"])
        rule["location_labels"] = re.findall(r"[^,\s]+", str(replication["location-labels"]))
        rule["isolation_level"] = replication["isolation-level"]

    def update_temporarily(self, changes: Json, seconds: float, now: float) -> None:
        """Apply the temporary overrides of `POST /config?ttlSecond=`, which `/config` does not show.

        Raises `ConfigError` for a key that does not support a TTL.
        """
        for key in changes:
            if key not in TTL_KEYS:
                raise ConfigError(f"unsupported ttl config {key}")
        for key, value in changes.items():
            if seconds <= 0:
                self._temporary_values.pop(key, None)
            else:
                self._temporary_values[key] = (value, now + seconds)

    def set_store_limit_temporarily(self, kind: str, store_id: int, rate: float, until: float) -> None:
        self._temporary_values[f"{kind}-{store_id}"] = (rate, until)

    def list_temporary_values(self, now: float) -> dict[str, Any]:
        """Return the unexpired temporary overrides, which PD stores in etcd."""
        return {key: value for key, (value, expires_at) in self._temporary_values.items() if expires_at > now}

    def _locate_key(self, key: str) -> tuple[str, str | None]:
        """Return the section and setting that a key names. The setting is None if the key names a whole section.

        A bare key, such as `max-replicas`, is searched for in the sections. Raises `ConfigError` if it is not found.
        """
        head, _, rest = key.partition(".")
        head = {"replicate": "replication"}.get(head, head)
        if rest:
            return head, rest
        if isinstance(self.parts.get(head), dict):
            return head, None
        for part in ("schedule", "replication", "pd-server"):
            if key in self.parts[part]:
                return part, key
        raise ConfigError(f"config item {key} not found")

    @staticmethod
    def _assign_value(draft: Json, part: str, name: str, value: Any) -> None:
        section = draft.get(part)
        if not isinstance(section, dict) or name not in section:
            raise ConfigError(f"config item {name} not found")
        old = section[name]
        section[name] = _convert_value(old, value, name)


def _convert_value(old_value: Any, value: Any, name: str) -> Any:
    """Convert a value to PD's stored format: booleans become strings, and durations are normalized."""
    if isinstance(old_value, str) and old_value in ("true", "false"):
        if isinstance(value, bool):
            return "true" if value else "false"
        if str(value) in ("true", "false"):
            return str(value)
        raise ConfigError(f'strconv.ParseBool: parsing "{value}": invalid syntax')
    if isinstance(old_value, str) and go_duration.DURATION_PART.match(old_value) and isinstance(value, str):
        return format_go_duration(parse_go_duration(value))
    if isinstance(old_value, (int, float)):
        if isinstance(value, bool) or not isinstance(value, (int, float)):
            raise ConfigError(
                f"json: cannot unmarshal {type(value).__name__} into Go struct field .{name} of type uint64"
            )
        return value
    if isinstance(old_value, dict) and not isinstance(value, dict):
        raise ConfigError(f"json: cannot unmarshal {type(value).__name__} into Go struct field .{name}")
    return value
