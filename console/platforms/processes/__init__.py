"""Bare processes as a platform: those of this machine (`--local`), or the units of a `tiup cluster` (`--tiup`)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.model.platform import Action, Traits

if TYPE_CHECKING:
    from .platform import ProcessPlatform


def _describe_nearby() -> str:
    from .discovery import describe_running

    return describe_running()


TRAITS = Traits(
    title="host",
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
)


def build_platform() -> ProcessPlatform:
    """Return the platform."""
    from .platform import ProcessPlatform

    return ProcessPlatform()
