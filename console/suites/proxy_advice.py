"""Describes the SQL proxy, and advises how to make it end hung connections. Both tests use it."""

import shlex

from msgspec import Struct

from console.experiments.runs.harness import RunHarness
from console.faults.lab import Lab
from console.faults.scratch.evidence import format_up_command
from console.faults.scratch.sql_proxy import Backend, list_server_lines
from console.model.advice import Advice
from console.model.component import Role, natural_sort_key
from console.model.health.membership import list_components
from console.model.platform import PlatformError, load_traits
from console.model.scratch import ScratchSpec
from console.util.structs import replace

from .shell_options import ShellOptions

HTTP_CHECK_OPTIONS = ("--set", "proxy.health-check=http")
DRAIN_COMMENT = "# Drain a server before you restart it: docs/cluster-test.md#restart-tidb-behind-haproxy"
CLOSE_SESSIONS = "Make the proxy detect that, and close its sessions."


class SqlProxy(Struct, frozen=True, kw_only=True):
    """What the console knows about the proxy in front of the TiDB servers."""

    server_lines: str = ""  # The HAProxy lines that check this cluster's TiDB servers over HTTP.
    has_tiproxy: bool = False
    balancer_advice: str = ""  # See `Traits`.
    has_http_check: bool | None = None  # None unless the console runs or simulates the proxy.
    up_command: str = ""  # Set for a scratch lab that outlasts the test.

    @property
    def can_check_http(self) -> bool:
        """Whether HTTP health checks may be missing, and can be added."""
        return not (self.has_tiproxy or self.balancer_advice or self.has_http_check)

    def describe(self) -> str:
        if self.has_http_check is None:
            return "TiProxy" if self.has_tiproxy else "unknown, because the console does not manage it"
        if self.has_http_check:
            return "HAProxy with HTTP health checks, which close the connections of an unresponsive server"
        return "HAProxy with TCP health checks"

    def add_http_check(self, shell: ShellOptions) -> ShellOptions:
        """Return the options of a rerun with HTTP checks. They report the change if the console cannot see it."""
        if self.has_http_check is None:
            return shell.report_change("HTTP health checks in the proxy")
        if self.up_command:
            return shell
        return replace(shell, test=(*shell.test, *HTTP_CHECK_OPTIONS))

    def list_commands(self, shell: ShellOptions, test: str) -> tuple[str, ...]:
        """Return the commands that repeat a test with HTTP checks. A scratch lab keeps its data."""
        up = [" ".join([self.up_command, *HTTP_CHECK_OPTIONS])] if self.up_command else []
        return (*up, self.add_http_check(shell).format_command(test))

    def advise_http_check(self, goal: str) -> Advice:
        if not self.server_lines:
            return Advice(fix=f"{goal} For HAProxy, see docs/cluster-test.md#hung-connections.")
        fix = f"{goal} In HAProxy, replace all server lines with these, plus any other options of yours:"
        return Advice(fix=fix, config=self.server_lines)


UNKNOWN_PROXY = SqlProxy()


async def read_proxy(harness: RunHarness) -> SqlProxy:
    lab = harness.actor.lab
    sql_servers = list_components(harness.session.cluster, Role.TIDB)
    proxy = SqlProxy(
        server_lines=await build_server_lines(lab),
        has_tiproxy=bool(list_components(harness.session.cluster, Role.TIPROXY)),
        balancer_advice=load_traits(lab.platform).balancer_advice,
    )
    if harness.is_embedded and len(sql_servers) > 1:
        settings = tuple(text for flag, text in map(shlex.split, harness.session.simulator_options) if flag == "--set")
        return replace(proxy, has_http_check=ScratchSpec(settings=settings).has_http_health_check)
    scratch = await harness.find_scratch()
    if (
        scratch is None
        or not scratch.spec.proxy_names
        or harness.settings.sql.address not in ("", scratch.sql_endpoint)
    ):
        return proxy
    up_command = "" if scratch.is_temporary else format_up_command(scratch)
    return replace(proxy, has_http_check=scratch.spec.has_http_health_check, up_command=up_command)


async def build_server_lines(lab: Lab) -> str:
    """Return the HAProxy lines that check this cluster's TiDB servers over HTTP, or nothing if PD lists none."""
    try:
        ports = await lab.wait_for("PD").retry(lab.pd_queries.map_sql_status_ports)
    except PlatformError:  # The advice then refers to the manual.
        return ""
    addresses = sorted(ports, key=natural_sort_key)
    backends = [Backend(f"tidb{number}", address, ports[address]) for number, address in enumerate(addresses)]
    has_tls = lab.pd.tls.scheme == "https"
    lines = list_server_lines(backends, has_http_check=True, has_tls=has_tls)
    lines.append(DRAIN_COMMENT)
    if has_tls:
        lines.append("# If TiDB sets cluster-verify-cn, each server line also needs: crt CLIENT_CERT_AND_KEY.pem")
    return "\n".join(lines) if backends else ""
