"""Bare processes as a platform: those of this machine (`--local`), or the units of a `tiup cluster` (`--tiup`)."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from console.model.exit_codes import ExitCode
from console.model.platform import LOCAL_SCHEME, TIUP_SCHEME, Action, ClusterOption, GivenOptions, OpenError, Traits

if TYPE_CHECKING:
    from .platform import ProcessPlatform


def _is_local_supported() -> bool:
    """Return whether this system lets the console watch its processes and start them again."""
    return sys.platform == "linux"


def _describe_nearby() -> str:
    from .discovery import describe_running

    return describe_running() if _is_local_supported() else ""


def _build_address(options: GivenOptions) -> str:
    if "local" not in options and "tiup" not in options:
        return ""
    if len(options) > 1:
        raise OpenError("--local and --tiup each name a cluster; no other option may", ExitCode.USAGE)
    if "local" in options and not _is_local_supported():
        raise OpenError("--local needs Linux; use --pd URL to watch this cluster, or a lab in Docker", ExitCode.USAGE)
    return f"{LOCAL_SCHEME}{options['local']}" if "local" in options else f"{TIUP_SCHEME}{options['tiup']}"


TRAITS = Traits(
    title="host",
    controller="the host",
    noun="process",
    shows_usage=True,
    commands={Action.SHOW_USAGE: "top -b -n 1{place}"},
    place="  # on {host}",
    unlisted_reason="--local sees only this host and the programs' usual names, --tiup only meta.yaml",
    wording={
        "network": {
            "action": "Look for a firewall rule on the host of {c}: nft list ruleset.",
            "confirm": "Its process runs, and packets to its ports are lost.",
        },
        "exit": {"confirm": "Its process is gone, and its log ends without a word of a shutdown."},
        "exits": {"confirm": "Its log shows the last lines before each start."},
        "memory": {"confirm": "Its control group shows how close it is to the limit."},
        "oom": {"confirm": "dmesg shows that the kernel killed it."},
        "cpu": {"confirm": "top shows its CPU use, and whether that stays at a limit."},
    },
    describe_nearby=_describe_nearby,
    options=(
        ClusterOption(
            "--local",
            "local",
            "[TAG]",
            "Use a cluster that runs as processes of this machine, such as a `tiup playground`.",
            is_value_optional=True,
        ),
        ClusterOption("--tiup", "tiup", "NAME", "Use the cluster that `tiup cluster` knows by this name, over ssh."),
    ),
    build_address=_build_address,
)


def build_platform() -> ProcessPlatform:
    """Return the platform."""
    from .platform import ProcessPlatform

    return ProcessPlatform()
