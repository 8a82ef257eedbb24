"""Settings of the console: a flag overrides the environment, then the file, then the default.

An invalid value gives one line that names the value and its place."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from typing import Literal

import msgspec
import platformdirs

from console.model.application import (
    DEFAULT_STARTUP_TIMEOUT_S,
    DEFAULT_VERIFY_TIMEOUT_S,
    DEFAULT_WITHIN_S,
    SIMULATED_SCHEME,
    SimulatedKind,
)
from console.model.component import Role
from console.model.own_load import MAX_RATE, MIN_RATE
from console.util.structs import replace

APP_NAME = "chaos-console"
MAX_LIMIT = 50
MIN_WITHIN_S = 2.0  # a stall is measured to about a second, and so is that of the cluster
MAX_WITHIN_S = 120.0
MAX_APP_TIMEOUT_S = 3600.0
MAX_RECORD_MB = 90  # so that a written part can be read again (`caps.RECORD_PART`), including the line that fills it
# The units of the fields that hold a quantity; a text may name another one.
UNIT_BY_FIELD = {
    ("observe", "poll"): "s",
    ("app", "within"): "s",
    ("app", "startup_timeout"): "s",
    ("app", "verify_timeout"): "s",
    ("diagnose", "timeout"): "s",
    ("diagnose", "silence"): "s",
    ("record", "days"): "days",
    ("record", "total_megabytes"): "MB",
    ("record", "megabytes"): "MB",
    ("schedule", "failure_modes"): "days",
    ("alerts", "unacknowledged"): "min",
}
MAX_PORT = 65535
# The address is substituted into the user's commands, so it is limited to the characters of a host name.
_SQL_ADDRESS = re.compile(r"(?:\w[\w.-]{0,252}|\[[0-9A-Fa-f:.]{2,45}\]):(\d{1,5})", re.ASCII)
_ROLE_RULE = f"each role must be {', '.join(role for role in Role if role is not Role.OTHER)} or other"


class SettingsError(Exception):
    """A setting that cannot be used; the message names file and field."""


class ObserveSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[observe]`: how the cluster is watched."""

    poll: float = 2.0  # seconds between two requests for data that PD's leader serves
    # Whether the console reads from the stores to measure what clients feel; `auto` does so where faults are allowed.
    reads: Literal["auto", "on", "off"] = "auto"


class SafetySettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[safety]`: what may be done to a cluster."""

    limit: int = 1  # maximum number of targets with a fault
    read_only: bool = False  # nothing is injected from here, by any command
    # An experiment that needs an approval runs only if a person gives it at the terminal or the screen.
    ask_person: bool = False
    # The clusters hold no transactional data, so the consistency check and the load may write raw keys.
    raw: bool = False
    # Abort conditions for every injection.
    abort_if: list[str] = msgspec.field(default_factory=lambda: ["stale > 20s"])


class DiagnoseSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[diagnose]`: who diagnoses an incident, and how the model is reached.

    Both default by `api`.
    """

    model: str = "claude-haiku-5-5"
    base_url: str | None = None
    auto: str = "rules"  # diagnoses new incidents automatically: by rules, by the model, or not (off)
    # Maximum number of tool calls with which the model may read PD, a log or a region, 0 to 8; each costs one more
    # request.
    looks: int = 0
    # Sent with every request, for example to a gateway; a secret value is written as `env:NAME`.
    headers: dict[str, str] = {}
    api: Literal["auto", "anthropic", "openai"] = "auto"  # the protocol at `base_url`
    timeout: float | None = None  # seconds for a whole answer
    silence: float | None = None  # seconds without new text


class AdvisorSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[advisor]`: what the advisor may spend, and where its answers come from."""

    budget: float = 1.0  # USD a day for the model; after that the rules answer
    recorded: str | None = None  # a file of recorded answers that are used instead of the model


class ScreenSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[screen]`: colours, keys and columns."""

    theme: str = ""  # empty: the terminal decides
    mouse: bool = True
    ascii: bool = False  # draw with ASCII alone; a terminal without UTF-8 gets that by itself
    keys: dict[str, str] = {}  # binding id to key(s), comma separated
    columns: list[str] = []  # columns of the stores in the topology, in this order, all that fit if empty
    notify: Literal["off", "bell", "desktop"] = "off"  # signal for a new incident: off, bell or desktop (OSC 9)


class RecordSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[record]`: how long flight records are kept.

    They are removed after `days`, or when all of them exceed `total_megabytes`; `keep` also limits their number. Each
    has at most four parts of `megabytes`.
    """

    keep: int | None = None
    days: float = 30.0
    total_megabytes: int = 2000
    megabytes: int = 32


class MapSettings(msgspec.Struct, forbid_unknown_fields=True):
    """Roles and addresses that cannot be detected."""

    roles: dict[str, str] = {}  # instance or service name to pd, store, tidb or load
    # An address as PD or the client's log writes it (`host:port` or `host`) to a component.
    addresses: dict[str, str] = {}


class TlsSettings(msgspec.Struct, forbid_unknown_fields=True):
    """TLS for PD and TiKV's status ports: files in PEM form. `cert` and `key` are for mutual TLS."""

    ca: str | None = None
    cert: str | None = None
    key: str | None = None
    server_name: str | None = None  # the name in the certificates, if it is not the address


class SqlSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[sql]`: how clients connect to TiDB.

    `password` is a reference: `env:NAME`, `secret:PATH` or `vault:PATH#KEY`.
    """

    user: str = "root"
    password: str = ""
    tls: bool = False  # encrypt the connection
    ca: str = ""  # the file of the authority that has signed TiDB's certificate; it implies `tls`
    address: str = ""  # `HOST:PORT` of the endpoint that the user's clients use, such as a load balancer

    def find_mistake(self) -> str:
        """Return why the address is invalid, or an empty string."""
        match = _SQL_ADDRESS.fullmatch(self.address)
        if not self.address or (match is not None and 1 <= int(match[1]) <= MAX_PORT):
            return ""
        return "must have the form HOST:PORT, such as 127.0.0.1:4000"


class LoadSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The console's own load, unless a command says otherwise."""

    workload: Literal["a", "b", "c"] = "a"
    rate: int = 200  # operations a second


class ApplicationSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[app]`: your application, for `app test`, `run`, `demo` and experiments."""

    url: str = ""  # a probe requests it, and passes with a complete 2xx response
    check: str = ""  # in place of `url`: a probe runs this command without a shell, and passes with exit code 0
    command: list[str] = []  # the program and its arguments; empty if it runs already
    within: float = DEFAULT_WITHIN_S  # seconds that the app may take to recover after the cluster does
    request: str = ""  # the HTTP method; by default GET, or POST with `data`
    data: str = ""  # the request body, or `@FILE`
    headers: list[str] = []  # each as `Name: value`; the value may be a secret reference such as `env:NAME`
    startup_timeout: float = DEFAULT_STARTUP_TIMEOUT_S  # seconds until the first probe must pass
    verify: str = ""  # a command that exits with code 0 if the app's data is intact
    verify_timeout: float = DEFAULT_VERIFY_TIMEOUT_S  # seconds for one run of that command

    @property
    def is_simulated(self) -> bool:
        """Whether it is an application of the simulator."""
        return self.url.startswith(SIMULATED_SCHEME)

    def find_mistake(self) -> str:
        """Return why it cannot be used, beginning with the name of the field; empty if it can."""
        if not MIN_WITHIN_S <= self.within <= MAX_WITHIN_S:
            return f"within must be {MIN_WITHIN_S:g} to {MAX_WITHIN_S:g} seconds"
        if self.url and self.check:
            return "check cannot be combined with a URL: an application has one probe"
        if self.command and not (self.url or self.check):
            return "url is missing: a program requires a URL or check that makes it use the cluster"
        if self.command and self.is_simulated:
            return f"url {self.url} is a simulated app and cannot be combined with a program"
        if not self.url and (self.request or self.data or self.headers):
            return "url is missing: a method, body or header requires a URL"
        for name, seconds in (("startup_timeout", self.startup_timeout), ("verify_timeout", self.verify_timeout)):
            if not 1 <= seconds <= MAX_APP_TIMEOUT_S:
                return f"{name} must be 1 to {MAX_APP_TIMEOUT_S:g} seconds"
        return self._find_syntax_error()

    def _find_syntax_error(self) -> str:
        for name, text in (("url", self.url), ("check", self.check), ("verify", self.verify)):
            try:
                if text and name == "url":
                    _check_probe_url(text)
                elif text and not shlex.split(text):
                    return f"{name} must contain a command"
            except ValueError as error:
                return f"{name}: {error}"
        return ""


def _check_probe_url(url: str) -> None:
    """Raises ValueError."""
    from console.boundary.http_request import parse_url
    from console.util.secrets import register_credentials

    simulated_urls = [SIMULATED_SCHEME + kind for kind in SimulatedKind]
    if url in simulated_urls:
        return
    if not url.lower().startswith(("http://", "https://")):
        raise ValueError(f"it must begin with http:// or https://, or be {' or '.join(simulated_urls)}")
    parse_url(register_credentials(url))


class AlertRoute(msgspec.Struct, forbid_unknown_fields=True):
    """A destination of alerts from `watch`."""

    name: str
    # An apprise address, `pagerduty:KEY`, `file:PATH`, or a reference to one: `env:NAME`, `secret:PATH`,
    # `vault:PATH#KEY`.
    to: str
    severity: Literal["critical", "warning", "info"] = "critical"  # the lowest to report
    components: list[str] = []  # patterns (`tikv*`)
    kinds: list[str] = []  # names of faults, or of GitHub's events
    # Of the alerts, or `runs` for the report of every experiment that has ended.
    sources: list[Literal["incidents", "github", "runs"]] = msgspec.field(default_factory=lambda: ["incidents"])
    quiet: str = ""  # local hours (`22:00-07:00`) with critical alerts only
    per_hour: int = 20  # maximum number of messages
    unacknowledged: float = 0  # minutes; only incidents that nobody has acknowledged by then are reported


NO_APPLICATION = "No Discord application is configured. See docs/alerts.md to add one."


class DiscordSettings(msgspec.Struct, forbid_unknown_fields=True):
    """A Discord application for slash commands."""

    application: str = ""  # from Discord's developer portal; only members of that server may use it
    public_key: str = ""  # from Discord's developer portal; only members of that server may use it
    guild: str = ""  # from Discord's developer portal; only members of that server may use it
    # Of its bot, by reference, for registering the commands.
    token: str = "env:DISCORD_TOKEN"  # noqa: S105 - where it stands
    operators: list[str] = []  # ids of roles or users who may acknowledge and revert
    api: str = "https://discord.com/api/v10"

    @property
    def invitation_url(self) -> str:
        """The address where an administrator adds the bot, or an empty text without an application.

        The bot asks for the right to have commands only.
        """
        query = f"client_id={self.application}&scope=bot+applications.commands"
        return f"https://discord.com/oauth2/authorize?{query}" if self.application else ""


class SlackSettings(msgspec.Struct, forbid_unknown_fields=True):
    """A Slack app for slash commands."""

    secret: str = ""  # its signing secret, by reference
    operators: list[str] = []  # ids of users
    answers: str = "https://hooks.slack.com/"  # the beginning of the addresses that accept late answers


class GitHubSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The table `[github]`: the repository that the console works with.

    Both are references.
    """

    repository: str = ""  # `OWNER/NAME`, for opening issues and receiving webhooks
    secret: str = ""  # signs the webhooks
    # For opening issues and for reviews.
    token: str = "env:GITHUB_TOKEN"  # noqa: S105 - where it stands
    api: str = "https://api.github.com"
    review: bool = False  # comment on pull requests that change a Compose file, an experiment or the console's settings


class ServiceSettings(msgspec.Struct, forbid_unknown_fields=True):
    """Addresses of the services beside the console, for the screen `o`: `http://HOST:PORT`.

    Empty: the address in the Compose profile `observability`, if that is running.
    """

    prometheus: str = ""
    grafana: str = ""
    loki: str = ""
    traefik: str = ""
    vault: str = ""


class KubeSettings(msgspec.Struct, forbid_unknown_fields=True):
    """A cluster on Kubernetes, used if no other is named."""

    namespace: str = ""  # of its pods
    context: str = ""  # of the kubeconfig, the current one if empty
    cluster: str = ""  # its name, if the namespace has several


class ScheduleSettings(msgspec.Struct, forbid_unknown_fields=True):
    """Jobs that `watch` repeats."""

    failure_modes: float = 0  # days between two trials of all failure modes and attacks, 0 for none
    weekly_report: str = ""  # the route that gets the weekly report on Mondays


class Settings(msgspec.Struct, forbid_unknown_fields=True):
    """The whole file, `config.toml`."""

    # Name of a host to its docker context or address, if the instances of the cluster run on several.
    engines: dict[str, str] = {}
    kube: KubeSettings = msgspec.field(default_factory=KubeSettings)
    observe: ObserveSettings = msgspec.field(default_factory=ObserveSettings)
    safety: SafetySettings = msgspec.field(default_factory=SafetySettings)
    diagnose: DiagnoseSettings = msgspec.field(default_factory=DiagnoseSettings)
    advisor: AdvisorSettings = msgspec.field(default_factory=AdvisorSettings)
    screen: ScreenSettings = msgspec.field(default_factory=ScreenSettings)
    record: RecordSettings = msgspec.field(default_factory=RecordSettings)
    map: MapSettings = msgspec.field(default_factory=MapSettings)
    tls: TlsSettings = msgspec.field(default_factory=TlsSettings)
    sql: SqlSettings = msgspec.field(default_factory=SqlSettings)
    load: LoadSettings = msgspec.field(default_factory=LoadSettings)
    app: ApplicationSettings = msgspec.field(default_factory=ApplicationSettings)
    alerts: list[AlertRoute] = []
    schedule: ScheduleSettings = msgspec.field(default_factory=ScheduleSettings)
    discord: DiscordSettings = msgspec.field(default_factory=DiscordSettings)
    slack: SlackSettings = msgspec.field(default_factory=SlackSettings)
    github: GitHubSettings = msgspec.field(default_factory=GitHubSettings)
    services: ServiceSettings = msgspec.field(default_factory=ServiceSettings)


def remove_cluster_settings(settings: Settings) -> Settings:
    """Return the settings without those for one particular cluster: its names and its certificates."""
    return replace(settings, engines={}, kube=KubeSettings(), map=MapSettings(), tls=TlsSettings(), sql=SqlSettings())


def get_config_path() -> Path:
    """Return the path of the settings file."""
    given_path = os.environ.get("CHAOS_CONSOLE_CONFIG")
    return Path(given_path) if given_path else Path(platformdirs.user_config_path(APP_NAME)) / "config.toml"


def get_state_dir() -> Path:
    """Return the data folder, with journal, audit log and flight records (0700)."""
    given_path = os.environ.get("CHAOS_CONSOLE_HOME")
    return Path(given_path) if given_path else Path(platformdirs.user_state_path(APP_NAME))


def load_settings(path: Path | None = None) -> Settings:
    """Return the settings in the file, or the defaults if there is none. Raises SettingsError."""
    from console.boundary import caps, text_file, toml_text

    path = path or get_config_path()
    try:
        raw = text_file.read_file(path, caps.SETTINGS_FILE)
    except FileNotFoundError:
        return Settings()
    except OSError as error:
        raise SettingsError(f"{path}: {error.strerror}") from error
    except caps.ExcessError as error:
        raise SettingsError(f"{path}: {error}; too large for a config file") from error
    try:
        tables = toml_text.decode_toml(raw, caps.SETTINGS_FILE)
        _convert_quantities(tables)
        settings = toml_text.convert_tables(tables, Settings)
    except ValueError as error:
        raise SettingsError(f"{path}: {error}") from error
    check_settings(settings, str(path))
    return settings


def _convert_quantities(tables: dict[str, object]) -> None:
    """Replace numbers with a unit (`"15m"`, `"2GB"`) by those that the fields hold. Raises ValueError."""
    from console.util.quantity import parse_quantity

    for (table, name), unit in UNIT_BY_FIELD.items():
        given_table = tables.get(table)
        entries = given_table if isinstance(given_table, list) else [given_table]
        for fields in entries:
            if isinstance(fields, dict) and isinstance(text := fields.get(name), str):
                try:
                    number = parse_quantity(text, unit)
                except ValueError as error:
                    raise ValueError(f"{table}.{name}: {error}") from error
                fields[name] = int(number) if number.is_integer() else number


def check_settings(settings: Settings, location: str) -> None:
    """Check the limits that types cannot express. Raises SettingsError."""
    problems = (
        (0.2 <= settings.observe.poll <= 60, "observe.poll must be 0.2 to 60 seconds"),
        (1 <= settings.safety.limit <= MAX_LIMIT, f"safety.limit must be 1 to {MAX_LIMIT}"),
        (settings.diagnose.auto in ("rules", "model", "off"), "diagnose.auto must be rules, model or off"),
        (0 <= settings.diagnose.looks <= 8, "diagnose.looks must be 0 to 8"),
        (
            all(s is None or 1 <= s <= 3600 for s in (settings.diagnose.timeout, settings.diagnose.silence)),
            "diagnose.timeout and diagnose.silence must be 1 to 3600 seconds",
        ),
        (
            MIN_RATE <= settings.load.rate <= MAX_RATE,
            (f"load.rate must be {MIN_RATE} to {MAX_RATE} operations per second"),
        ),
        (0 <= settings.advisor.budget <= 1000, "advisor.budget must be 0 to 1000 USD per day"),
        (settings.record.keep is None or 1 <= settings.record.keep <= 10_000, "record.keep must be 1 to 10000"),
        (0 < settings.record.days <= 3650, "record.days must be greater than 0 and at most 3650"),
        (1 <= settings.record.total_megabytes <= 1_000_000, "record.total_megabytes must be 1 to 1000000"),
        (1 <= settings.record.megabytes <= MAX_RECORD_MB, f"record.megabytes must be 1 to {MAX_RECORD_MB}"),
        (set(settings.map.roles.values()) <= set(Role), f"map.roles: {_ROLE_RULE}"),
        (len({r.name for r in settings.alerts}) == len(settings.alerts), "alerts: each route needs a unique name"),
        (all(1 <= r.per_hour <= 1000 for r in settings.alerts), "alerts: per_hour must be 1 to 1000"),
        (
            all(0 <= r.unacknowledged <= 1440 for r in settings.alerts),
            "alerts: unacknowledged must be 0 to 1440 minutes",
        ),
        (
            _is_complete_application(settings.discord),
            "discord requires application, public_key (64 hexadecimal digits) and guild",
        ),
        (
            settings.schedule.failure_modes == 0 or 1 <= settings.schedule.failure_modes <= 365,
            "schedule.failure_modes must be 1 to 365 days, or 0",
        ),
        (
            settings.schedule.weekly_report in ("", *(r.name for r in settings.alerts)),
            "schedule.weekly_report must be the name of a route in [[alerts]]",
        ),
        (_is_repository_name(settings.github.repository), "github.repository must have the form OWNER/NAME"),
        (not settings.github.review or settings.github.repository, "github.review requires github.repository"),
        (
            not settings.sql.password or settings.sql.password.startswith(("env:", "secret:", "vault:")),
            "sql.password must be a secret reference: env:NAME, secret:PATH or vault:PATH#KEY",
        ),
        (bool(settings.tls.cert) == bool(settings.tls.key), "tls.cert and tls.key must be set together"),
    )
    _check_abort_conditions(settings.safety.abort_if, location)
    if mistake := settings.app.find_mistake():
        raise SettingsError(f"{location}: app.{mistake}")
    if mistake := settings.sql.find_mistake():
        raise SettingsError(f"{location}: sql.address {mistake}")
    for ok, message in problems:
        if not ok:
            raise SettingsError(f"{location}: {message}")


def _is_repository_name(name: str) -> bool:
    return not name or re.fullmatch(r"[\w.-]+/[\w.-]+", name, re.ASCII) is not None


def _is_complete_application(discord: DiscordSettings) -> bool:
    """Return whether the application's settings are valid: all of them are set, or none."""
    ids = (discord.application, discord.guild)
    if not any((*ids, discord.public_key)):
        return True
    key = len(discord.public_key) == 64 and set(discord.public_key.lower()) <= set("0123456789abcdef")
    return key and all(i.isascii() and i.isdecimal() for i in ids)


def _check_abort_conditions(texts: list[str], location: str) -> None:
    if texts == SafetySettings().abort_if:
        return
    from console.model.abort_conditions import AbortError, parse_condition

    for text in texts:
        try:
            parse_condition(text)
        except AbortError as error:
            raise SettingsError(f"{location}: safety.abort_if: {error}") from error
