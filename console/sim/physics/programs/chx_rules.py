"""Parses `chx` arguments into packet rules and cgroup throttle values."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from ipaddress import IPv4Network

from console.sim.physics.network.netns import Direction, Rule

RESOLVER_ADDRESS = "127.0.0.11"
BYTES_PER_KBIT = 125.0  # bytes/s
DIRECTIONS_BY_WORD: dict[str, tuple[Direction, ...]] = {"in": ("in",), "out": ("out",), "both": ("in", "out")}


class ArgumentsError(ValueError):
    """Invalid `chx` arguments. The message is printed as the program's error output."""


def build_mark(id_: str) -> str:
    """Return the comment that marks the rules of this fault."""
    return f"chx:{id_}"


def parse_number(text: str, unit: str = "") -> float:
    """Parse a number with an optional unit suffix. Raises `ArgumentsError` if it is invalid."""
    try:
        return float(text.removesuffix(unit))
    except ValueError:
        raise ArgumentsError(f"not a number: {text}") from None


def _parse_directions(word: str) -> tuple[Direction, ...]:
    if word not in DIRECTIONS_BY_WORD:
        raise ArgumentsError(f"invalid direction {word}")
    return DIRECTIONS_BY_WORD[word]


def _build_drop_rules(args: Sequence[str]) -> Iterator[Rule]:
    for side in _parse_directions(args[0]):
        peers = [None] if args[1] == "all" else args[1].split(",")
        for peer in peers:
            if peer is not None and "/" in peer:
                yield Rule(side, "drop", network=_parse_network(peer))
            else:
                yield Rule(side, "drop", peer=peer)


def _parse_network(text: str) -> IPv4Network:
    try:
        return IPv4Network(text)
    except ValueError:
        raise ArgumentsError(f"invalid CIDR block {text}") from None


def _build_dns_rules(_args: Sequence[str]) -> Iterator[Rule]:
    yield Rule("out", "drop", peer=RESOLVER_ADDRESS, port=53)


def _build_loss_rules(args: Sequence[str]) -> Iterator[Rule]:
    for side in _parse_directions(args[0]):
        yield Rule(side, "drop", probability=min(1.0, parse_number(args[1]) / 100))


def _build_rate_rules(args: Sequence[str]) -> Iterator[Rule]:
    yield Rule("out", "limit", rate=parse_number(args[0]) * BYTES_PER_KBIT)


def _build_delay_rules(args: Sequence[str]) -> Iterator[Rule]:
    delay = parse_number(args[0], "ms") / 1000
    jitter = parse_number(args[1] if len(args) > 1 else "0", "ms") / 1000
    yield Rule("out", "delay", delay_s=delay, jitter_s=jitter)
    share = parse_number(args[2], "%") / 100 if len(args) > 2 else 0.0
    if share > 0:
        yield Rule("out", "shake", probability=share)


_NETEM_WORDS = ("delay", "loss", "reorder", "duplicate", "corrupt", "rate")


def _build_netem_rules(args: Sequence[str]) -> Iterator[Rule]:
    at = 0
    while at < len(args):
        word = args[at]
        if word not in _NETEM_WORDS:
            raise ArgumentsError("netem")
        end = next((i for i in range(at + 1, len(args)) if args[i] in _NETEM_WORDS), len(args))
        values = list(args[at + 1 : end])
        if not values:
            raise ArgumentsError("netem")
        if word == "delay":
            yield from _build_delay_rules(values[:2])
        elif word == "rate":
            yield Rule("out", "limit", rate=parse_number(values[0], "kbit") * BYTES_PER_KBIT)
        else:
            share = min(1.0, parse_number(values[0], "%") / 100)
            # TCP treats a corrupt packet as a lost one; duplicates have almost no effect
            is_loss = word in ("loss", "corrupt")
            yield Rule("out", "drop" if is_loss else "shake", probability=share if word != "duplicate" else share / 10)
        at = end


RULE_BUILDERS: dict[str, tuple[int, Callable[[Sequence[str]], Iterator[Rule]]]] = {
    "drop": (2, _build_drop_rules),
    "dns": (0, _build_dns_rules),
    "loss": (2, _build_loss_rules),
    "rate": (1, _build_rate_rules),
    "delay": (1, _build_delay_rules),
    "netem": (1, _build_netem_rules),
}
QDISC_BY_FAULT = {"rate": "tbf", "netem": "netem"}  # faults that install a root qdisc, and its type
_THROTTLE_FILE = re.compile(r"(?:write_bps_device|io\.max)$")


def parse_throttle(file: str, text: str) -> tuple[str, float] | None:
    """Parse a write to a cgroup disk throttle file into (container ID, bytes/s), or return None for other files.

    The values 0 and `max` mean unlimited.
    """
    if not _THROTTLE_FILE.search(file):
        return None
    id_ = re.search(r"[0-9a-f]{12,64}", file)
    rate = re.search(r"(?:wbps=|\d+:\d+ )(\d+|max)", text)
    if id_ is None or rate is None:
        return None
    value = float("inf") if rate[1] in ("max", "0") else float(rate[1])
    return id_[0], value
