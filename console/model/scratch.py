"""Specifies and validates scratch labs, the disposable clusters that the console creates."""

import json
import math
import re
import string
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from console.util.safe_output import clean_line
from console.util.structs import replace

from .labs.lab_sizing import (
    DEFAULT_BUDGET,
    MemoryBudget,
    build_member_defaults,
    build_store_defaults,
    build_tidb_defaults,
)

DEFAULT_STORES = 3
MAX_STORES = 9
MAX_TIDB_SERVERS = 9
MAX_SETTINGS = 2000  # a complete TiKV config has about 700 keys
MAX_SETTING_LENGTH = 500
MEMBER_NAMES = ("pd0", "pd1", "pd2")
PROXY_NAME = "haproxy"
PROXY_SCOPE = "proxy"  # selects the proxy in a setting
HEALTH_CHECK_KEY = "health-check"
HEALTH_CHECKS = ("tcp", "http")
MAX_REPLICAS = 3
NIGHTLY = "nightly"
SETTING_FORM = "[SERVER:]KEY=VALUE"
VERSION_PATTERN = re.compile(r"v?\d{1,3}\.\d{1,3}\.\d{1,3}(?:-[\w.-]{1,40})?|nightly", re.ASCII)
_SETTING_PATTERN = re.compile(r"(?:(\w+):)?([\w-]+(?:\.[\w-]+)*)=(.+)", re.ASCII)
# These keys could point a server at files or hosts outside the lab, and experiment files may be untrusted.
_OUTWARD_KEY_PATTERN = re.compile(
    r"(?:^|[.-])(?:dir|dirname|directory|folder|home|path|file|filename|addr|address|host|urls?|endpoints?|join)$"
    r"|^(?:security|backup\.hadoop)\.|^initial-cluster|^(?:name|force-new-cluster|pd-server\.metric-storage)$"
    r"|^(?:socket|store|port|status\.(?:status-port|report-status))$|plugin[.-]load$"
)
# Later versions may add such keys, so values that look like a path, URL or `host:port` are also rejected.
_PLACE_PATTERN = re.compile(r"[/\\]|^(?:~|\.\.?$)|^(?:[\w.-]*[A-Za-z.][\w.-]*|\[.*\])?:\d+$")
_LABEL_KEY_PATTERN = re.compile(r"(?:server\.)?labels\.[^.]+|replication\.(?:location-labels|isolation-level)")
_ZONE_KEY_BY_KIND = {"pd": "labels.zone", "tikv": "server.labels.zone", "tidb": "labels.zone"}
_BARE_KEY_PATTERN = re.compile(r"[\w-]+", re.ASCII)
CONFIG_OPTIONS = {"tikv": "--config", "pd": "--pd-config"}
# Top-level keys that identify which type of server a config file is for.
_OWN_TOP_KEYS = {
    "tikv": {"storage", "raftstore", "rocksdb", "raftdb", "raft-engine", "readpool", "server", "coprocessor"},
    "pd": {"schedule", "replication", "pd-server", "dashboard", "client-urls", "peer-urls", "initial-cluster", "lease"},
}


class ScratchSpecError(ValueError):
    """A scratch lab specification is invalid."""


class ServerSetting(NamedTuple):
    """One config value for a server or a group of servers."""

    servers: str  # a server name, `proxy`, or `pd`, `tikv` or `tidb` for all servers of that type
    key: str  # dotted TOML key
    value: object

    @property
    def leads_outside(self) -> bool:
        """Whether the setting could point a server at files or hosts outside the lab."""
        key = self.key.lower().replace("_", "-")
        if _LABEL_KEY_PATTERN.fullmatch(key):
            return False
        values = self.value if isinstance(self.value, list) else [self.value]
        has_place = any(isinstance(value, str) and _PLACE_PATTERN.search(value) for value in values)
        return has_place or _OUTWARD_KEY_PATTERN.search(key) is not None


class ConvertedConfig(NamedTuple):
    """The settings converted from a config file, and the keys that were dropped."""

    settings: list[str]  # in `SETTING_FORM` syntax
    outward_keys: list[str]  # paths, addresses and `security` keys
    unsupported_keys: list[str]  # not expressible as a setting, such as an array of tables


class ScratchSpec(Struct, frozen=True):
    """The platform-independent topology, version and settings of a scratch lab."""

    stores: int = DEFAULT_STORES
    version: str = ""  # empty for the platform's default
    settings: tuple[str, ...] = ()  # in `SETTING_FORM` syntax
    tidb: int = 0  # the number of TiDB servers
    zones: int = 0  # 0 leaves the servers unlabeled

    @property
    def store_names(self) -> tuple[str, ...]:
        return tuple(f"tikv{number}" for number in range(self.stores))

    @property
    def tidb_names(self) -> tuple[str, ...]:
        return tuple(f"tidb{number}" for number in range(self.tidb))

    @property
    def server_names(self) -> tuple[str, ...]:
        """The names of the PD members, stores and TiDB servers. Excludes the proxy."""
        return (*MEMBER_NAMES, *self.store_names, *self.tidb_names)

    @property
    def proxy_names(self) -> tuple[str, ...]:
        """The SQL proxy's name. A lab has a proxy only if it has several TiDB servers."""
        return (PROXY_NAME,) if self.tidb > 1 else ()

    @property
    def has_http_health_check(self) -> bool:
        """Whether the proxy checks TiDB's status port, instead of only connecting to its SQL port."""
        return self.list_chosen(PROXY_SCOPE).get(HEALTH_CHECK_KEY) == "http"

    @property
    def proxy_settings(self) -> tuple[str, ...]:
        """The effective proxy settings, as `proxy.KEY=VALUE`."""
        return tuple(f"{PROXY_SCOPE}.{key}={value}" for key, value in self.list_chosen(PROXY_SCOPE).items())

    def replace_proxy_settings(self, settings: Sequence[str]) -> ScratchSpec:
        kept = [text for text in self.settings if parse_setting(text).servers != PROXY_SCOPE]
        return replace(self, settings=(*kept, *settings))

    @property
    def process_names(self) -> tuple[str, ...]:
        """The names of all servers and the proxy."""
        return (*self.server_names, *self.proxy_names)

    @property
    def kinds(self) -> tuple[str, ...]:
        """The server types in the lab: `pd`, `tikv`, and possibly `tidb`."""
        return tuple(dict.fromkeys(map(get_kind, self.server_names)))

    @property
    def replicas(self) -> int:
        """The default number of replicas per region."""
        return min(self.stores, MAX_REPLICAS)

    @property
    def tag(self) -> str:
        """The version as an image or TiUP tag. Empty if no version is set."""
        if self.version in ("", NIGHTLY):
            return self.version
        return "v" + self.version.removeprefix("v")

    def check(self) -> None:
        """Validate the specification. Raises ScratchSpecError if it is invalid."""
        if not 1 <= self.stores <= MAX_STORES:
            raise ScratchSpecError(f"a scratch lab must have 1 to {MAX_STORES} stores, got {self.stores}")
        if not 0 <= self.tidb <= MAX_TIDB_SERVERS:
            raise ScratchSpecError(f"a scratch lab must have 0 to {MAX_TIDB_SERVERS} TiDB servers, got {self.tidb}")
        if not 0 <= self.zones <= self.stores:
            raise ScratchSpecError(f"every zone needs a store: use 1 to {self.stores} zones, got {self.zones}")
        if self.version and not VERSION_PATTERN.fullmatch(self.version):
            raise ScratchSpecError(
                f"invalid version {clean_line(self.version, 60)!r}; use a version such as v8.5.5 or nightly"
            )
        if len(self.settings) > MAX_SETTINGS:
            raise ScratchSpecError(f"a scratch lab takes at most {MAX_SETTINGS} settings")
        for setting in map(parse_setting, self.settings):
            if setting.servers == PROXY_SCOPE:
                self._check_proxy_setting(setting)
            else:
                self._check_server_setting(setting)
        for name in self.server_names:
            try:
                tomllib.loads(self.format_config(name))
            except tomllib.TOMLDecodeError as error:
                raise ScratchSpecError(f"a config key for {name} is set both as a value and as a table") from error

    def _check_server_setting(self, setting: ServerSetting) -> None:
        if setting.leads_outside:
            raise ScratchSpecError(f"{setting.key} cannot be set: a scratch lab manages its own paths and addresses")
        names = (*self.kinds, *self.server_names)
        if setting.servers not in names:
            raise ScratchSpecError(f"unknown server {setting.servers!r}; available: {', '.join(names)}")

    def _check_proxy_setting(self, setting: ServerSetting) -> None:
        name = f"{PROXY_SCOPE}.{HEALTH_CHECK_KEY}"
        if setting.key != HEALTH_CHECK_KEY:
            raise ScratchSpecError(f"unknown proxy setting {setting.key!r}; available: {name}")
        if setting.value not in HEALTH_CHECKS:
            raise ScratchSpecError(f"{name} must be {' or '.join(HEALTH_CHECKS)}, got {setting.value!r}")
        if not self.proxy_names:
            raise ScratchSpecError(f"{name} requires a lab with HAProxy; use --tidb 2 or more")

    def list_chosen(self, server: str) -> dict[str, object]:
        """Return the user's settings for one server. Per-server settings override those for its type.

        Unsafe settings are dropped, because a lab stored by an earlier version may contain ones that `check` rejects.
        """
        parsed_settings = [setting for setting in map(parse_setting, self.settings) if not setting.leads_outside]
        kind = get_kind(server)
        chosen: dict[str, object] = {}
        for servers in (kind, server):
            for setting in parsed_settings:
                if setting.servers == servers:
                    chosen[setting.key] = setting.value
        return chosen

    def list_defaults(self, server: str, budget: MemoryBudget = DEFAULT_BUDGET) -> dict[str, object]:
        """Return the console's default settings for one server, excluding the keys that the user has set."""
        chosen = self.list_chosen(server)
        kind = get_kind(server)
        if kind == "pd":
            defaults = build_member_defaults(chosen, self.replicas)
        elif kind == "tidb":
            defaults = build_tidb_defaults()
        else:
            defaults = build_store_defaults(chosen, budget)
        defaults |= self._list_zone_defaults(server)
        return {key: value for key, value in defaults.items() if key not in chosen}

    def _list_zone_defaults(self, server: str) -> dict[str, object]:
        """Assign the servers of each type to the zones `a`, `b`, ... in round-robin order."""
        if not self.zones:
            return {}
        kind = get_kind(server)
        number = int(server.removeprefix(kind))
        zone = string.ascii_lowercase[number % self.zones]
        defaults: dict[str, object] = {_ZONE_KEY_BY_KIND[kind]: zone}
        if kind == "pd":
            defaults["replication.location-labels"] = ["zone"]
        return defaults

    def find_zone(self, server: str) -> str:
        """Return the `zone` label that a server starts with, or an empty string."""
        return self.find_labels(server).get("zone", "")

    def find_labels(self, server: str) -> dict[str, str]:
        """Return the location labels that a server starts with."""
        if server not in self.server_names:
            return {}
        prefix = _ZONE_KEY_BY_KIND[get_kind(server)].removesuffix("zone")
        values = self._list_zone_defaults(server) | self.list_chosen(server)
        return {key.removeprefix(prefix): str(value) for key, value in values.items() if key.startswith(prefix)}

    def format_config(self, server: str, budget: MemoryBudget = DEFAULT_BUDGET) -> str:
        defaults = self.list_defaults(server, budget)
        # PD does not support dotted keys, so each table gets a header.
        lines_by_table: dict[str, list[str]] = {"": []}
        for dotted_key, value in {**defaults, **self.list_chosen(server)}.items():
            table, _, key = dotted_key.rpartition(".")
            lines_by_table.setdefault(table, [f"[{table}]"]).append(f"{key} = {json.dumps(value)}")
        lines: list[str] = []
        for table in sorted(lines_by_table):
            lines.extend(lines_by_table[table])
        return "".join(f"{line}\n" for line in lines)


def get_kind(name: str) -> str:
    """Return the program kind of one of `process_names`, such as `tikv` for `tikv2`."""
    return name.rstrip(string.digits)


def parse_lab_block(block: object) -> ScratchSpec:
    """Parse the `lab` field of an experiment. Raises ScratchSpecError if it is invalid."""
    if not isinstance(block, Mapping) or not set(block) <= {"stores", "tidb", "zones", "version", "set"}:
        raise ScratchSpecError("expected a mapping with stores, tidb, zones, version or set, such as {stores: 3}")
    zones = _read_count(block, "zones", 0)
    stores = _read_count(block, "stores", max(DEFAULT_STORES, zones))
    settings = block.get("set", [])
    if not isinstance(settings, list) or not all(isinstance(setting, str) for setting in settings):
        raise ScratchSpecError(f"set must be a list of {SETTING_FORM} strings")
    spec = ScratchSpec(
        stores=stores,
        version=str(block.get("version", "")),
        settings=tuple(settings),
        tidb=_read_count(block, "tidb", 0),
        zones=zones,
    )
    spec.check()
    return spec


def _read_count(block: Mapping[str, object], key: str, default: int) -> int:
    count = block.get(key, default)
    if not isinstance(count, int) or isinstance(count, bool):
        raise ScratchSpecError(f"{key} must be an integer")
    return count


def parse_online_settings(texts: Sequence[str], lab: ScratchSpec | None) -> tuple[ServerSetting, ...]:
    """Parse the `set_online` field of an experiment. Raises ScratchSpecError if it is invalid."""
    if lab is None:
        raise ScratchSpecError("online changes are not reverted, so they require a `lab` section")
    replace(lab, settings=tuple(texts)).check()
    settings = tuple(map(parse_setting, texts))
    for setting in settings:
        if not setting.servers.startswith("tikv") or not setting.key.startswith("raftstore."):
            raise ScratchSpecError(f"{setting.servers}:{setting.key} is not a raftstore setting of a store")
    return settings


def convert_config(tables: Mapping[str, object], kind: str) -> ConvertedConfig:
    """Convert a parsed `tikv` or `pd` config file to settings. Raises ScratchSpecError if it is for the other type."""
    other_kind = "pd" if kind == "tikv" else "tikv"
    if foreign := sorted(tables.keys() & _OWN_TOP_KEYS[other_kind]):
        raise ScratchSpecError(
            f"{foreign[0]} is a {other_kind}-server key; pass that config file with {CONFIG_OPTIONS[other_kind]}"
        )
    converted_config = ConvertedConfig(settings=[], outward_keys=[], unsupported_keys=[])
    for path, value in _flatten_tables(tables):
        key = ".".join(_quote_key(part) for part in path)
        text = f"{kind}:{key}={json.dumps(value, default=str)}"
        if ServerSetting(kind, key, value).leads_outside:
            converted_config.outward_keys.append(key)
        elif _is_read_back(text, value):
            converted_config.settings.append(text)
        else:
            converted_config.unsupported_keys.append(key)
    return converted_config


def _quote_key(name: str) -> str:
    """Quote one part of a dotted key if TOML requires it."""
    return name if _BARE_KEY_PATTERN.fullmatch(name) else json.dumps(name)


def _flatten_tables(
    table: Mapping[str, object], parent_path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], object]]:
    """Yield the key path and value of each entry in nested tables."""
    for name, value in table.items():
        if isinstance(value, Mapping):
            yield from _flatten_tables(value, (*parent_path, name))
        else:
            yield (*parent_path, name), value


def _is_read_back(text: str, value: object) -> bool:
    """Return whether the setting's text parses to the value that it was built from."""
    try:
        return parse_setting(text).value == value
    except ScratchSpecError:
        return False


def parse_setting(text: str) -> ServerSetting:
    """Parse `[SERVER:]KEY=VALUE`. The default server is all stores. Raises ScratchSpecError if it is invalid."""
    match = _SETTING_PATTERN.fullmatch(text)
    is_plain_text = len(text) <= MAX_SETTING_LENGTH and text.isascii() and text.isprintable()
    if match is None or not is_plain_text:
        example = "tikv0:raftstore.raft-log-gc-count-limit=100"
        hint = "; --config takes a file" if text.endswith(".toml") else ""
        raise ScratchSpecError(
            f"invalid setting {clean_line(text, 80)!r}: expected {SETTING_FORM}, such as {example}{hint}"
        )
    servers, key, value = match.groups()
    if servers is None and key.startswith(f"{PROXY_SCOPE}."):  # TiKV has no table with this name.
        servers, _, key = key.partition(".")
    return ServerSetting(servers or "tikv", key, _parse_value(key, value))


def _parse_value(key: str, text: str) -> object:
    """Parse a TOML number, boolean or list. Text that is not valid TOML, such as `50s`, is returned as a string."""
    try:
        value = tomllib.loads(f"value = {text}")["value"]
    except tomllib.TOMLDecodeError, RecursionError:
        return text
    items = value if isinstance(value, list) else [value]
    for item in items:
        is_finite_float = isinstance(item, float) and math.isfinite(item)
        if not is_finite_float and not isinstance(item, int | str):  # a boolean is an int
            raise ScratchSpecError(f"{key} must be a number, string, boolean or a list of those")
    return value
