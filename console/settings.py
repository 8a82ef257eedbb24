"""The console's settings and the `config.toml` loader.

The order of precedence is flags, environment variables, the config file, and then defaults. An invalid value produces a
one-line error that names the value and its location.
"""

import os
import re
import shlex
from collections.abc import Iterator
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
from console.model.clients.builtin_load import MAX_RATE, MIN_RATE
from console.model.component import Role
from console.util.structs import replace
lazy from console.model.injections.abort_conditions import AbortError, parse_condition
lazy from console.util.http.http_request import parse_url
lazy from console.util.input import caps, text_file, toml_text
lazy from console.util.quantity import parse_quantity
lazy from console.util.secrets import register_credentials

APP_NAME = "chaos-console"
MAX_LIMIT = 50
MIN_WITHIN_S = 2.0  # app stalls and cluster stalls are each measured to about one second
MAX_WITHIN_S = 120.0
MAX_APP_TIMEOUT_S = 3600.0
MAX_RECORD_MB = 90  # keeps a part readable within `caps.RECORD_PART`, including its last line
# The default unit of each quantity field. A string value may specify a different unit.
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
_NAMED_ROLES = ", ".join(role for role in Role if role is not Role.OTHER)
_ROLE_RULE = f"each role must be {_NAMED_ROLES} or other"


class SettingsError(Exception):
    """A setting is invalid. The message names the file and the field."""


class ObserveSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[observe]` table: how the cluster is monitored."""

    poll: float = 2.0  # seconds between requests to the PD leader
    # Whether to run read probes against the stores to measure client impact. `auto` enables them if faults are allowed.
    reads: Literal["auto", "on", "off"] = "auto"


class SafetySettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[safety]` table: restrictions on fault injection."""

    limit: int = 1  # maximum number of targets with an active fault
    read_only: bool = False  # disables fault injection for all commands
    # Experiments that need approval run only if the user approves them interactively, at a prompt or in the UI.
    ask_person: bool = False
    # The clusters hold no transactional data, so the consistency check and the built-in workload may write raw keys.
    raw: bool = False
    # Abort conditions for every injection.
    abort_if: list[str] = msgspec.field(default_factory=lambda: ["stale > 20s"])


class DiagnoseSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[diagnose]` table: how incidents are diagnosed and how to connect to the model.

    The defaults of `timeout` and `silence` depend on `api`.
    """

    model: str = "claude-haiku-5-5"
    base_url: str | None = None
    auto: str = "rules"  # automatic diagnosis of new incidents: `rules`, `model` or `off`
    # Maximum number of tool calls (0 to 8) that the model may use to read PD, a log or a region. Each costs one
    # additional request.
    looks: int | None = None  # tool calls; by default, a diagnosis gets a few and the advisor none
    # Headers sent with every request, for example for a gateway. Use `env:NAME` for a secret value.
    headers: dict[str, str] = {}
    api: Literal["auto", "anthropic", "openai"] = "auto"  # the API protocol of `base_url`
    timeout: float | None = None  # timeout for the complete response, in seconds
    silence: float | None = None  # timeout between chunks of the response, in seconds

    @property
    def enables_model(self) -> bool:
        """Whether this table counts as consent to use the model. A copy of the defaults does not."""
        return self.auto == "model" or bool(self.base_url) or self.model != DiagnoseSettings().model


class AdvisorSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[advisor]` table: the advisor's budget and the source of its responses."""

    budget: float = 1.0  # daily budget in USD for all model requests; the rules take over when it is spent
    recorded: str | None = None  # path of a file with recorded responses to use instead of the model


class ScreenSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[screen]` table: colors, key bindings and columns."""

    theme: str = ""  # if empty, the theme is chosen based on the terminal
    mouse: bool = True
    ascii: bool = False  # use only ASCII characters; automatic if the terminal does not support UTF-8
    keys: dict[str, str] = {}  # comma-separated keys by binding ID
    columns: list[str] = []  # store columns in the topology, in order; if empty, all columns that fit
    notify: Literal["off", "bell", "desktop"] = "off"  # alert for a new incident; `desktop` uses OSC 9


class RecordSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[record]` table: retention of recordings.

    Recordings are deleted after `days`, or when their total size exceeds `total_megabytes`. `keep` also limits their
    number. Each recording consists of a limited number of parts of up to `megabytes` each.
    """

    keep: int | None = None
    days: float = 30.0
    total_megabytes: int = 2000
    megabytes: int = 32


class MapSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[map]` table: roles and addresses that cannot be detected automatically."""

    roles: dict[str, str] = {}  # maps an instance or service name to `pd`, `store`, `tidb` or `load`
    # Maps an address reported by PD or in the client's log (`host:port` or `host`) to a component.
    addresses: dict[str, str] = {}


class TlsSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[tls]` table: PEM files for the PD and TiKV status ports. `cert` and `key` are for mutual TLS."""

    ca: str | None = None
    cert: str | None = None
    key: str | None = None
    server_name: str | None = None  # the name in the certificates, if it differs from the address


class SqlSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[sql]` table: how clients connect to TiDB.

    `password` is a secret reference: `env:NAME`, `secret:PATH` or `vault:PATH#KEY`. If it is not set, tests and
    workloads log in without a password, and monitoring logs in only to scratch labs and the simulator.
    """

    user: str = "root"
    password: str | None = None
    tls: bool = False  # encrypt the connection
    ca: str = ""  # path of the CA certificate that signed TiDB's certificate; implies `tls`
    address: str = ""  # `HOST:PORT` of the endpoint that the user's clients use, such as a load balancer

    def find_mistake(self) -> str:
        """Return an error message if the address is invalid, or an empty string."""
        if not self.address:
            return ""
        match = _SQL_ADDRESS.fullmatch(self.address)
        if match is not None and 1 <= int(match[1]) <= MAX_PORT:
            return ""
        return "must have the form HOST:PORT, such as 127.0.0.1:4000"


class LoadSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[load]` table: defaults for the built-in workload."""

    workload: Literal["a", "b", "c"] = "a"
    rate: int | None = None  # operations per second; see `choose_default_rate`


class ApplicationSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[app]` table: the application under test, for `app test`, `run`, `demo` and experiments."""

    url: str = ""  # the URL to probe; a probe passes on a complete 2xx response
    check: str = ""  # alternative to `url`: a command that runs without a shell and passes on exit code 0
    command: list[str] = []  # the program and its arguments; empty if the app is already running
    within: float = DEFAULT_WITHIN_S  # seconds that the app may take to recover after the cluster does
    request: str = ""  # the HTTP method; by default GET, or POST with `data`
    data: str = ""  # the request body, or `@FILE`
    headers: list[str] = []  # in the form `Name: value`; the value may be a secret reference such as `env:NAME`
    startup_timeout: float = DEFAULT_STARTUP_TIMEOUT_S  # seconds to wait for the first successful probe
    verify: str = ""  # a command that exits with code 0 if the app's data is intact
    verify_timeout: float = DEFAULT_VERIFY_TIMEOUT_S  # timeout for one run of `verify`, in seconds

    @property
    def is_simulated(self) -> bool:
        return self.url.startswith(SIMULATED_SCHEME)

    def find_mistake(self) -> str:
        """Return an error message that starts with the name of the invalid field, or an empty string."""
        if not MIN_WITHIN_S <= self.within <= MAX_WITHIN_S:
            return f"within must be {MIN_WITHIN_S:g} to {MAX_WITHIN_S:g} seconds"
        if self.url and self.check:
            return "check cannot be combined with a URL: an application has one probe"
        if self.command and not (self.url or self.check):
            return "url is missing: a program requires a URL or check that makes it use the cluster"
        if self.command and self.is_simulated:
            return f"url {self.url} is a simulated app and cannot be combined with a program"
        has_http_options = self.request or self.data or self.headers
        if has_http_options and not self.url:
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
    """Raise ValueError if the URL is not a valid probe URL."""
    simulated_urls = [SIMULATED_SCHEME + kind for kind in SimulatedKind]
    if url in simulated_urls:
        return
    if not url.lower().startswith(("http://", "https://")):
        raise ValueError(f"it must begin with http:// or https://, or be {' or '.join(simulated_urls)}")
    parse_url(register_credentials(url))


class AlertRoute(msgspec.Struct, forbid_unknown_fields=True):
    """A destination for the alerts that `watch` sends."""

    name: str
    # An Apprise URL, `pagerduty:KEY`, `file:PATH`, or a secret reference to one of these (`env:NAME`, `secret:PATH` or
    # `vault:PATH#KEY`).
    to: str
    severity: Literal["critical", "warning", "info"] = "critical"  # the minimum severity to report
    components: list[str] = []  # glob patterns, such as `tikv*`
    kinds: list[str] = []  # fault names or GitHub event names
    # The alert sources. `runs` sends the report of every finished experiment.
    sources: list[Literal["incidents", "github", "runs"]] = msgspec.field(default_factory=lambda: ["incidents"])
    quiet: str = ""  # quiet hours in local time (`22:00-07:00`), when only critical alerts are sent
    per_hour: int = 20  # maximum number of noncritical alerts per hour; the others wait
    unacknowledged: float = 0  # report an incident only if it is still unacknowledged after this many minutes


NO_APPLICATION = "No Discord application is configured. See docs/reference/alerts.md to add one."


class DiscordSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[discord]` table: a Discord application for slash commands."""

    application: str = ""  # the application ID from the Discord Developer Portal
    public_key: str = ""  # the public key from the Discord Developer Portal
    guild: str = ""  # the server ID; only members of this server may use the commands
    # A secret reference to the bot token, which is used to register the commands.
    token: str = "env:DISCORD_TOKEN"  # noqa: S105 - a reference, not a token
    operators: list[str] = []  # IDs of the roles or users that may acknowledge and revert
    api: str = "https://discord.com/api/v10"

    @property
    def invitation_url(self) -> str:
        """The URL at which an administrator adds the bot, or an empty string if no application is configured.

        The bot requests only the permission to provide commands.
        """
        query = f"client_id={self.application}&scope=bot+applications.commands"
        return f"https://discord.com/oauth2/authorize?{query}" if self.application else ""


class SlackSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[slack]` table: a Slack app for slash commands."""

    secret: str = ""  # a secret reference to the signing secret
    operators: list[str] = []  # user IDs
    answers: str = "https://hooks.slack.com/"  # required prefix of the URLs for delayed responses


class GitHubSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[github]` table: the GitHub integration.

    `secret` and `token` are secret references.
    """

    repository: str = ""  # `OWNER/NAME`, for opening issues and receiving webhooks
    secret: str = ""  # the webhook signing secret
    # The token for opening issues and posting reviews.
    token: str = "env:GITHUB_TOKEN"  # noqa: S105 - a reference, not a token
    api: str = "https://api.github.com"
    review: bool = False  # comment on pull requests that change a Compose file, an experiment or the console's settings


class ServiceSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[services]` table: the URLs (`http://HOST:PORT`) of companion services, for the screen that `o` opens.

    An empty value defaults to the service's address in the `observability` Compose profile, if that is running.
    """

    prometheus: str = ""
    grafana: str = ""
    loki: str = ""
    traefik: str = ""
    vault: str = ""


class KubeSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[kube]` table: the Kubernetes cluster to use if no other cluster is specified."""

    namespace: str = ""  # the namespace of the cluster's pods
    context: str = ""  # the kubeconfig context; defaults to the current context
    cluster: str = ""  # the cluster name, if the namespace contains several


class ScheduleSettings(msgspec.Struct, forbid_unknown_fields=True):
    """The `[schedule]` table: jobs that `watch` runs periodically."""

    failure_modes: float = 0  # days between runs of all failure modes and attacks; 0 disables them
    weekly_report: str = ""  # the alert route that receives the weekly report on Mondays


class Settings(msgspec.Struct, forbid_unknown_fields=True):
    """The contents of `config.toml`."""

    # Docker context or address by host name, for clusters that span several hosts.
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
    """Return a copy of the settings without cluster-specific values, such as names and certificates."""
    return replace(settings, engines={}, kube=KubeSettings(), map=MapSettings(), tls=TlsSettings(), sql=SqlSettings())


def get_config_path() -> Path:
    given_path = os.environ.get("CHAOS_CONSOLE_CONFIG")
    return Path(os.path.expanduser(given_path or platformdirs.user_config_path(APP_NAME) / "config.toml"))


def describe_missing_config() -> str:
    """Return a message if the user named a config file that does not exist, or an empty string."""
    if not os.environ.get("CHAOS_CONSOLE_CONFIG") or os.path.exists(get_config_path()):
        return ""
    return f"the config file {get_config_path()}, named by CHAOS_CONSOLE_CONFIG, was not found"


def get_state_dir() -> Path:
    """Return the data directory (mode 0700), which contains the journal, the audit log and the recordings."""
    given_path = os.environ.get("CHAOS_CONSOLE_HOME")
    return Path(os.path.expanduser(given_path or platformdirs.user_state_path(APP_NAME)))


def load_settings(path: Path | None = None, *, is_required: bool = False) -> Settings:
    """Load the config file, or return the defaults if it does not exist. Raises SettingsError.

    Args:
        is_required: Fail if the user named the file and it is missing. Set this before changing a cluster.
    """
    path = path or get_config_path()
    try:
        raw = text_file.read_file(path, caps.SETTINGS_FILE)
    except FileNotFoundError:
        if is_required and (problem := describe_missing_config()):
            raise SettingsError(f"{problem}; correct the path, or unset the variable to use the defaults") from None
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
    _expand_paths(settings)
    return settings


def _expand_paths(settings: Settings) -> None:
    """Expand `~` in place. Paths with a prefix, such as `secret:PATH` and `@FILE`, are expanded when they are read."""
    tls = settings.tls
    tls.ca = tls.ca and os.path.expanduser(tls.ca)
    tls.cert = tls.cert and os.path.expanduser(tls.cert)
    tls.key = tls.key and os.path.expanduser(tls.key)
    settings.advisor.recorded = settings.advisor.recorded and os.path.expanduser(settings.advisor.recorded)
    settings.app.command = [os.path.expanduser(word) for word in settings.app.command]


def _convert_quantities(tables: dict[str, object]) -> None:
    """Convert quantities such as `"15m"` and `"2GB"` in place to numbers in each field's unit. Raises ValueError."""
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
    """Validate the constraints that the field types cannot express. Raises SettingsError."""
    _check_abort_conditions(settings.safety.abort_if, location)
    if mistake := settings.app.find_mistake():
        raise SettingsError(f"{location}: app.{mistake}")
    if mistake := settings.sql.find_mistake():
        raise SettingsError(f"{location}: sql.address {mistake}")
    for is_met, requirement in _evaluate_requirements(settings):
        if not is_met:
            raise SettingsError(f"{location}: {requirement}")


def _evaluate_requirements(settings: Settings) -> Iterator[tuple[bool, str]]:
    """Yield whether each requirement is met, with its error message."""
    yield 0.2 <= settings.observe.poll <= 60, "observe.poll must be 0.2 to 60 seconds"
    yield 1 <= settings.safety.limit <= MAX_LIMIT, f"safety.limit must be 1 to {MAX_LIMIT}"

    diagnose = settings.diagnose
    yield diagnose.auto in ("rules", "model", "off"), "diagnose.auto must be rules, model or off"
    yield 0 <= (diagnose.looks or 0) <= 8, "diagnose.looks must be 0 to 8"
    for seconds in (diagnose.timeout, diagnose.silence):
        yield seconds is None or 1 <= seconds <= 3600, "diagnose.timeout and diagnose.silence must be 1 to 3600 seconds"
    rate = settings.load.rate
    is_rate_valid = rate is None or MIN_RATE <= rate <= MAX_RATE
    yield is_rate_valid, f"load.rate must be {MIN_RATE} to {MAX_RATE} operations per second"
    yield 0 <= settings.advisor.budget <= 1000, "advisor.budget must be 0 to 1000 USD per day"

    record = settings.record
    yield record.keep is None or 1 <= record.keep <= 10_000, "record.keep must be 1 to 10000"
    yield 0 < record.days <= 3650, "record.days must be greater than 0 and at most 3650"
    yield 1 <= record.total_megabytes <= 1_000_000, "record.total_megabytes must be 1 to 1000000"
    yield 1 <= record.megabytes <= MAX_RECORD_MB, f"record.megabytes must be 1 to {MAX_RECORD_MB}"
    yield set(settings.map.roles.values()) <= set(Role), f"map.roles: {_ROLE_RULE}"

    route_names = {route.name for route in settings.alerts}
    yield len(route_names) == len(settings.alerts), "alerts: each route needs a unique name"
    for route in settings.alerts:
        yield 1 <= route.per_hour <= 1000, "alerts: per_hour must be 1 to 1000"
    for route in settings.alerts:
        yield 0 <= route.unacknowledged <= 1440, "alerts: unacknowledged must be 0 to 1440 minutes"
    is_discord_valid = _is_complete_application(settings.discord)
    yield is_discord_valid, "discord requires application, public_key (64 hexadecimal digits) and guild"

    days = settings.schedule.failure_modes
    yield days == 0 or 1 <= days <= 365, "schedule.failure_modes must be 1 to 365 days, or 0"
    is_report_route_valid = settings.schedule.weekly_report in ("", *route_names)
    yield is_report_route_valid, "schedule.weekly_report must be the name of a route in [[alerts]]"
    yield _is_repository_name(settings.github.repository), "github.repository must have the form OWNER/NAME"
    yield not settings.github.review or bool(settings.github.repository), "github.review requires github.repository"

    password = settings.sql.password
    is_password_valid = not password or password.startswith(("env:", "secret:", "vault:"))
    yield is_password_valid, "sql.password must be a secret reference: env:NAME, secret:PATH or vault:PATH#KEY"
    yield bool(settings.tls.cert) == bool(settings.tls.key), "tls.cert and tls.key must be set together"


def _is_repository_name(name: str) -> bool:
    return not name or re.fullmatch(r"[\w.-]+/[\w.-]+", name, re.ASCII) is not None


def _is_complete_application(discord: DiscordSettings) -> bool:
    """Return whether the Discord application settings are either all valid or all unset."""
    ids = (discord.application, discord.guild)
    if not any((*ids, discord.public_key)):
        return True
    is_key_valid = len(discord.public_key) == 64 and set(discord.public_key.lower()) <= set("0123456789abcdef")
    return is_key_valid and all(each.isascii() and each.isdecimal() for each in ids)


def _check_abort_conditions(texts: list[str], location: str) -> None:
    if texts == SafetySettings().abort_if:
        return

    for text in texts:
        try:
            parse_condition(text)
        except AbortError as error:
            raise SettingsError(f"{location}: safety.abort_if: {error}") from error
