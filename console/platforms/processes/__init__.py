"""Bare-process platform: local processes (`--local`) or `tiup cluster` systemd units (`--tiup`)."""

import sys

from console.model.exit_codes import ExitCode
from console.model.platform import (
    LOCAL_SCHEME,
    TIUP_SCHEME,
    Action,
    ClusterOption,
    GivenOptions,
    OpenError,
    Traits,
    is_process_address,
)

lazy from .local.discovery import describe_running, find_servers
lazy from .platform import ProcessPlatform


def _is_local_supported() -> bool:
    return sys.platform == "linux"


def _describe_nearby() -> str:
    return describe_running() if _is_local_supported() else ""


def _find_nearby() -> str:
    return LOCAL_SCHEME if _is_local_supported() and find_servers() else ""


def _build_address(options: GivenOptions) -> str:
    if "local" not in options and "tiup" not in options:
        return ""
    if len(options) > 1:
        raise OpenError("--local and --tiup cannot be combined with other cluster options", ExitCode.USAGE)
    if "local" in options and not _is_local_supported():
        raise OpenError(
            "--local requires Linux; use --pd URL to watch this cluster, or a lab in Docker", ExitCode.USAGE
        )
    return f"{LOCAL_SCHEME}{options['local']}" if "local" in options else f"{TIUP_SCHEME}{options['tiup']}"


TRAITS = Traits(
    title="host",
    controller="the host",
    noun="process",
    has_own_ports=True,
    shows_usage=True,
    commands={Action.SHOW_USAGE: "top -b -n 1{place}"},
    place="  # on {host}",
    unlisted_reason="--local sees only this host and standard binary names, --tiup only meta.yaml",
    wording={
        "network": {
            "action": "Look for a firewall rule on the host of {c}: nft list ruleset.",
            "confirm": "Its process is running, but packets to its ports are dropped.",
        },
        "exit": {"confirm": "The process has exited, and its log has no shutdown message."},
        "exits": {"confirm": "Its log shows the last lines before each start."},
        "memory": {"confirm": "Its cgroup shows how close it is to the limit."},
        "oom": {"confirm": "dmesg shows that the kernel killed it."},
        "cpu": {"confirm": "top shows whether its CPU usage is pinned at the limit."},
    },
    find_nearby=_find_nearby,
    describe_nearby=_describe_nearby,
    skips_login=is_process_address,
    options=(
        ClusterOption(
            "--local",
            "local",
            "[TAG]",
            "Use a cluster of local processes, such as `tiup playground`.",
            is_value_optional=True,
        ),
        ClusterOption("--tiup", "tiup", "NAME", "Use this `tiup cluster` deployment, over SSH."),
    ),
    build_address=_build_address,
)


def build_platform() -> ProcessPlatform:
    """Create the platform, importing its implementation on first use."""
    return ProcessPlatform()
