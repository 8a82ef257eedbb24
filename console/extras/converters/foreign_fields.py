"""Reads another tool's file, and makes sure that no field is dropped silently.

A field is handled once a converter has consumed it, ignored it or reported it. At the end, each unhandled field is
reported as a difference between the original file and the converted experiment.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple

from console.experiments.parser import FileDocument
from console.util.input.shapes import read_list, read_mapping
from console.util.quantity import parse_quantity
from console.util.safe_output import clean_line, clean_structure

NO_COUNTERPART = "unsupported and skipped"
IN_TURN = "the limit is one target at a time, so these run sequentially"
RUNS_ONCE = "an experiment runs once; docs/experiments.md shows how to schedule it"
BY_ROLE = "targets are selected by role; set `target` to select one by name"
CHOOSE_NAMESPACE = "choose the namespace with `--kube --namespace NAME` when you run the experiment"
# Why a field has no equivalent. If it is still unhandled at the end, this is the message for its difference.
_FIELDS_BY_REASON: dict[str, tuple[str, ...]] = {
    CHOOSE_NAMESPACE: ("namespace", "namespaces", "appns"),
    BY_ROLE: (
        "annotationSelectors",
        "podPhaseSelectors",
        "labelSelectors",
        "expressionSelectors",
        "fieldSelectors",
        "applabel",
        "names",
    ),
    "to select by host, set `target: host:NAME`": ("nodes", "nodeSelectors", "NODE_LABEL"),
    "choose the cluster with `--kube CONTEXT` when you run the experiment": ("remoteCluster",),
    "packets are selected independently": ("correlation", "gap", "CORRELATION"),
    "the fault affects all connections of its target": (
        "device",
        "targetDevice",
        "externalTargets",
        "target",
        "NETWORK_INTERFACE",
        "DESTINATION_IPS",
        "DESTINATION_HOSTS",
        "DESTINATION_PORTS",
        "SOURCE_PORTS",
        "POD_SELECTOR",
        "NAMESPACE_SELECTOR",
        "PORTS",
    ),
    "the fault affects outbound traffic": ("direction",),
    "packets are dropped in both directions": ("POLICY_TYPES",),
    "the fault affects the TiKV or PD container": ("containerNames", "TARGET_CONTAINER"),
    "every write to the data volume is affected": ("path", "methods", "percent", "volumePath", "VOLUME_MOUNT_PATH"),
    "all DNS lookups fail": ("patterns", "TARGET_HOSTNAMES"),
    "the token bucket is sized automatically": (
        "limit",
        "buffer",
        "peakrate",
        "minburst",
        "BURST",
        "LIMIT",
        "MIN_BURST",
        "PEAK_RATE",
    ),
    "each busy loop uses a whole core": ("load", "CPU_LOAD"),
    "stress-ng is not used; the closest faults are `cpu-stress` and `memory`": ("options", "stressngStressors"),
    "set the container's limit with `megabytes`": ("size", "MEMORY_CONSUMPTION"),
    "only the wall clock is shifted": ("clockIds",),
    "intervals are fixed": ("RANDOMNESS",),
    "it happens once": ("CHAOS_INTERVAL",),
    "the experiment injects its faults whenever it is run": ("engineState", "experiment.chaos-mesh.org/pause"),
    "every connection is affected": ("toxicity",),
    "the fault affects outbound traffic, not inbound": ("stream",),
}


def _map_fields_to_reasons() -> dict[str, str]:
    reason_by_field = {}
    for reason, names in _FIELDS_BY_REASON.items():
        for name in names:
            reason_by_field[name] = reason
    return reason_by_field


REASON_BY_FIELD = _map_fields_to_reasons()
NEUTRAL_VALUES: dict[str, tuple[str, ...]] = {  # lowercase values that have no effect on the conversion
    **dict.fromkeys(("correlation", "CORRELATION", "gap", "gracePeriod", "oomScoreAdj"), ("0",)),
    **dict.fromkeys(("load", "CPU_LOAD", "percent"), ("100",)),
    **dict.fromkeys(("device", "targetDevice", "NETWORK_INTERFACE"), ("eth0",)),
    **dict.fromkeys(("RANDOMNESS", "annotationCheck", "abortWithStatusCheck"), ("false",)),
    **dict.fromkeys(("DEFAULT_HEALTH_CHECK", "defaultHealthCheck", "experiment.chaos-mesh.org/pause"), ("false",)),
    "jitter": ("0", "0ms", "0s"),
    "direction": ("to",),
    "volumePath": ("/data", "/var/lib/tikv", "/var/lib/pd"),
    "clockIds": ("['clock_realtime']",),
    "podPhaseSelectors": ("['running']",),
    "concurrencyPolicy": ("forbid",),
    "engineState": ("active",),
    "appkind": ("statefulset",),
    "kind": ("statefulset",),
    "POLICY_TYPES": ("all",),
    "toxicity": ("1", "1.0"),
    "stream": ("downstream",),
    "enabled": ("true",),
}


MAX_DIFFERENCES = 100  # maximum differences to list
DEFAULT_KBIT = 1000.0
_EMPTY_VALUES: tuple[Any, ...] = (None, "", [], {})
_NANOSECONDS_PATTERN = re.compile(r"(?<![\d.])(\d{1,20}(?:\.\d{1,20})?)ns")  # Go durations can be in nanoseconds
_RATE_PATTERN = re.compile(r"(?P<number>\d{1,20}(?:\.\d+)?)\s*(?:(?P<prefix>[kmgt])(?P<binary>i?))?(?P<unit>bit|bps)?")
_POWER_BY_PREFIX = {None: 0, "k": 1, "m": 2, "g": 3, "t": 4}


class FieldPlace(NamedTuple):
    """A field's location: its document and its slash-separated path."""

    document: FileDocument
    path: str


def _format_value(name: str, value: Any) -> str:
    entry = clean_structure({"name": name, "value": value})  # the name lets it redact the value of a secret
    return clean_line(repr(entry["value"]), 200)


def _convert_nanoseconds(duration: re.Match[str]) -> str:
    return f"{float(duration[1]) / 1000:f}us"


class FieldLedger:
    """Tracks which fields of a file have been handled, and collects a message for each difference."""

    def __init__(self) -> None:
        self.ignored_names: dict[str, None] = {}  # ordered set of fields that do not affect the faults
        self._lines: set[tuple[int, str]] = set()  # (line number, message)
        # Fields are keyed by (identity of the document, path).
        self._handled_fields: set[tuple[int, str]] = set()
        self._opened_fields: set[tuple[int, str]] = set()

    def mark_opened(self, place: FieldPlace) -> None:
        """Record that a converter has looked inside a mapping or list.

        Its unhandled children are then reported one by one, instead of the whole value being reported once.
        """
        self._opened_fields.add((id(place.document), place.path))

    def mark_handled(self, place: FieldPlace) -> None:
        """Mark a field and all of its children as handled."""
        self._handled_fields.add((id(place.document), place.path))

    def add_difference(self, place: FieldPlace, label: str, message: str) -> None:
        """Record a difference at a field's line, prefixed with `label`."""
        location = place.document.locate_field(place.path)
        line = clean_line(f"{location}: {label}: {message}" if label else f"{location}: {message}", 500)
        line_number = int(location.rpartition(":")[2])
        self._lines.add((line_number, line))

    def report_unhandled(self, place: FieldPlace, value: Any, name: str = "", label: str = "") -> None:
        """Record a difference for each field in `value` that no converter has handled.

        Args:
            name: The last part of the field's path. It is used to look up the values that have no effect and need no
                report (`NEUTRAL_VALUES`), and the explanation for the message (`REASON_BY_FIELD`).
            label: The field name to show in the message. Defaults to its path.
        """
        key = (id(place.document), place.path)
        if key in self._handled_fields or value in _EMPTY_VALUES:
            return
        if key in self._opened_fields and isinstance(value, (Mapping, list)):
            entries = value.items() if isinstance(value, Mapping) else enumerate(value)
            for inner_key, item in entries:
                inner_place = FieldPlace(place.document, f"{place.path}/{inner_key}".lstrip("/"))
                self.report_unhandled(inner_place, item, str(inner_key))
        elif str(value).lower() in NEUTRAL_VALUES.get(name, ()):
            self.ignored_names[name] = None
        else:
            reason = REASON_BY_FIELD.get(name, NO_COUNTERPART)
            self.add_difference(place, label or place.path, f"{_format_value(name, value)}: {reason}")
        self.mark_handled(place)

    def list_lines(self) -> list[str]:
        """Return the difference messages in file order."""
        lines = [line for _, line in sorted(self._lines)]
        hidden_count = len(lines) - MAX_DIFFERENCES
        if hidden_count > 0:
            return [*lines[:MAX_DIFFERENCES], f"and {hidden_count:,} more differences"]
        return lines


class ForeignFields:
    """Typed access to one mapping in another tool's file.

    The `consume_*` methods return a field's value and mark the field as handled, so call them only if the value is
    used. Use `data` to inspect a field without marking it.

    Args:
        places: The location of each field, if the mapping was built from a list of name-value entries.
    """

    def __init__(
        self, ledger: FieldLedger, place: FieldPlace, data: Any, places: Mapping[str, FieldPlace] | None = None
    ) -> None:
        self.ledger = ledger
        self.place = place
        self.data = read_mapping(data)
        self._places = places or {}
        self._field_by_number: dict[float, str] = {}  # see `find_source_field`
        if isinstance(data, Mapping):
            ledger.mark_opened(place)

    def __iter__(self) -> Iterator[str]:
        return iter(self.data)

    def has_value(self, name: str) -> bool:
        """Return whether a field is present and not empty."""
        return self.data.get(name) not in _EMPTY_VALUES

    def mark_handled(self, name: str) -> None:
        """Mark a field as handled, so that it is not reported as a difference at the end."""
        self.ledger.mark_handled(self.locate(name))

    def consume_value(self, name: str) -> Any:
        """Return a field's raw value, or None if it is absent."""
        self.mark_handled(name)
        return self.data.get(name)

    def consume_text(self, name: str, default: str = "") -> str:
        """Return a field as a string, or `default` if it is absent or empty."""
        value = self.consume_value(name)
        return default if value in _EMPTY_VALUES else clean_line(value, 200).strip()

    def consume_word(self, name: str, words: Collection[str], default: str) -> str:
        """Return a field's lowercase value if it is in `words`. Otherwise report it and return `default`."""
        text = self.consume_text(name, default)
        if text.lower() not in words:
            self.report(name, f"{text!r} is not one of {', '.join(words)}; using {default}")
            return default
        return text.lower()

    def consume_number(self, name: str, unit: str, default: float) -> float:
        """Return a field as a number in `unit`. An invalid value is reported and replaced by `default`."""
        text = self.consume_text(name)
        if not text:
            return default
        try:
            number = parse_quantity(_NANOSECONDS_PATTERN.sub(_convert_nanoseconds, text), unit)
        except ValueError:
            expected = f"a number of {unit}" if unit else "a number"
            self.report(name, f"{text!r} is not {expected}; using {default:g}")
            return default
        self._field_by_number[number] = name
        return number

    def find_source_field(self, number: float) -> str:
        """Return the field that `consume_number` last read this number from, or an empty string if there is none.

        Faults receive plain numbers. This lookup lets a later range check report the field that held the bad value.
        """
        return self._field_by_number.get(number, "")

    def consume_seconds(self, name: str) -> float | None:
        """Return a positive duration in seconds, or None. Invalid values are reported."""
        seconds = self.consume_number(name, "s", 0)
        if seconds < 0:
            self.report(name, f"{seconds:g}s is not a valid duration and is ignored")
        return seconds if seconds > 0 else None

    def consume_rate(self, name: str, default: str = "") -> float:
        """Parse a tc rate into kbit/s. In tc, `bps` means bytes per second (docs/facts/other-tools.md 1.3)."""
        text = self.consume_text(name, default)
        match = _RATE_PATTERN.fullmatch(text.lower())
        if match is None:
            self.report(name, f"{text!r} is not a rate such as 10mbit; using {DEFAULT_KBIT:g} kbit/s")
            return DEFAULT_KBIT

        base = 1024 if match["binary"] else 1000
        factor: int = base ** _POWER_BY_PREFIX[match["prefix"]]
        bits_per_unit = 8 if match["unit"] == "bps" else 1
        return float(match["number"]) * factor * bits_per_unit / 1000

    def open_fields(self, name: str) -> ForeignFields:
        """Return a nested mapping, which is empty if the field is absent."""
        return ForeignFields(self.ledger, self.locate(name), self.data.get(name))

    def open_list(self, name: str) -> list[ForeignFields]:
        """Return the fields of each mapping in a nested list."""
        place = self.locate(name)
        items = read_list(self.data.get(name))
        if items:
            self.ledger.mark_opened(place)
        return [
            ForeignFields(self.ledger, FieldPlace(place.document, f"{place.path}/{index}"), item)
            for index, item in enumerate(items)
        ]

    def locate(self, name: str) -> FieldPlace:
        return self._places.get(name) or FieldPlace(self.place.document, f"{self.place.path}/{name}".lstrip("/"))

    def ignore(self, *names: str) -> None:
        """Mark fields as having no effect on the faults."""
        for name in filter(self.has_value, names):
            self.mark_handled(name)
            self.ledger.ignored_names[name] = None

    def report(self, name: str, message: str) -> None:
        """Report a difference for a field, and mark the field as handled.

        Args:
            name: The field name, or an empty string to report on the mapping itself.
        """
        place = self.locate(name) if name else self.place
        label = name if name in self._places else place.path  # the path of a name-value entry lacks its name
        self.ledger.add_difference(place, label, message)
        if name:
            self.mark_handled(name)

    def report_value(self, name: str, message: str) -> None:
        """Report a difference for a field, and quote its value."""
        self.report(name, f"{_format_value(name, self.data.get(name))}: {message}")

    def leave_out(self, message: str) -> None:
        """Report why the whole mapping is skipped, and mark it as handled."""
        self.report("", message)
        for place in (self.place, *self._places.values()):
            self.ledger.mark_handled(place)

    def report_unhandled_variables(self) -> None:
        """Report each unhandled entry of a name-value list, such as `env`.

        The entry is labeled with its name, because its path contains only a list index.
        """
        for name, place in self._places.items():
            self.ledger.report_unhandled(place, self.data[name], name, name)
