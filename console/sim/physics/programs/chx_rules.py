"""Parses `chx` arguments into packet rules and cgroup throttle values."""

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
    """Parse `DELAY [JITTER [REORDER_PERCENT]]`."""
    delay = parse_number(args[0], "ms") / 1000
    jitter = parse_number(args[1], "ms") / 1000 if len(args) > 1 else 0.0
    yield Rule("out", "delay", delay_s=delay, jitter_s=jitter)
    share = parse_number(args[2], "%") / 100 if len(args) > 2 else 0.0
    if share > 0:
        yield Rule("out", "shake", probability=share)


_NETEM_WORDS = ("delay", "loss", "reorder", "duplicate", "corrupt", "rate")


def _build_netem_rules(args: Sequence[str]) -> Iterator[Rule]:
    """Parse netem options, such as `delay 50ms 5ms loss 10%`. Each keyword is followed by its values."""
    start = 0
    while start < len(args):
        end = start + 1
        while end < len(args) and args[end] not in _NETEM_WORDS:
            end += 1
        keyword, *values = args[start:end]
        if keyword not in _NETEM_WORDS or not values:
            raise ArgumentsError("netem")
        yield from _build_netem_option_rules(keyword, values)
        start = end


def _build_netem_option_rules(keyword: str, values: Sequence[str]) -> Iterator[Rule]:
    if keyword == "delay":
        yield from _build_delay_rules(values[:2])
        return
    if keyword == "rate":
        yield Rule("out", "limit", rate=parse_number(values[0], "kbit") * BYTES_PER_KBIT)
        return

    share = min(1.0, parse_number(values[0], "%") / 100)
    if keyword in ("loss", "corrupt"):  # TCP treats a corrupt packet as a lost one
        yield Rule("out", "drop", probability=share)
    elif keyword == "duplicate":  # duplicates have almost no effect
        yield Rule("out", "shake", probability=share / 10)
    else:
        yield Rule("out", "shake", probability=share)


# Fault name -> (minimum number of arguments, rule builder).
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
    container_id = re.search(r"[0-9a-f]{12,64}", file)
    rate = re.search(r"(?:wbps=|\d+:\d+ )(\d+|max)", text)
    if container_id is None or rate is None:
        return None
    value = float("inf") if rate[1] in ("max", "0") else float(rate[1])
    return container_id[0], value
