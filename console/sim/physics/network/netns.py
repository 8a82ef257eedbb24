"""Models a container's network namespace as an ordered list of packet rules.

Helper containers (`network_mode=container:ID`) share their target's namespace, so their rules apply to the target.
"""

from collections.abc import Callable, Iterator
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network
from operator import itemgetter
from typing import Literal

from msgspec import Struct

Direction = Literal["in", "out"]
Action = Literal["drop", "reject", "delay", "limit", "shake"]


class Rule(Struct, frozen=True):
    """A packet rule in a simulated network namespace.

    `drop` and `reject` apply with `probability`. `delay` adds `delay_s` +/- `jitter_s`. `limit` caps bandwidth at
    `rate` bytes/s. `shake` reorders, duplicates or corrupts packets with `probability`, which TCP turns into extra
    latency.
    """

    direction: Direction
    action: Action
    peer: str | None = None  # an address, or None for all
    network: IPv4Network | None = None  # a CIDR block of peers
    port: int | None = None  # the TCP port of either end, or None for all
    probability: float = 1.0
    delay_s: float = 0.0
    jitter_s: float = 0.0
    rate: float = 0.0
    comment: str = ""

    def is_match(self, peer: str, port: int | None) -> bool:
        """Return whether the rule applies to packets to or from this address and port."""
        if self.peer is not None and self.peer != peer:
            return False
        if self.network is not None and not _is_in_network(peer, self.network):
            return False
        return self.port is None or port is None or self.port == port


@lru_cache(maxsize=65536)
def _is_in_network(address: str, network: IPv4Network) -> bool:
    try:
        return IPv4Address(address) in network
    except ValueError:  # A container without a network has no address.
        return False


class Netns:
    """The ordered packet rules of one namespace. `on_change` is called whenever the rules change."""

    def __init__(self, on_change: Callable[[], None] = lambda: None) -> None:
        self._rules: list[Rule] = []
        self._by_peer: dict[str | None, list[tuple[int, Rule]]] | None = None  # (position, rule) by peer; None if stale
        self.chains: set[str] = set()  # IDs of faults that have iptables chains here, even empty ones
        self.qdisc = ""  # the root qdisc as shown by tc; empty for the kernel default
        self._on_change = on_change

    def __iter__(self) -> Iterator[Rule]:
        return iter(self._rules)

    def __len__(self) -> int:
        return len(self._rules)

    @property
    def has_rules(self) -> bool:
        return bool(self._rules)

    def list_matching(self, peer: str, port: int | None) -> list[Rule]:
        """Return the rules for packets to or from this address and port, in order.

        Rules are indexed by peer because partitioning a large cluster creates hundreds of them.
        """
        if self._by_peer is None:
            self._by_peer = {}
            for numbered_rule in enumerate(self._rules):
                self._by_peer.setdefault(numbered_rule[1].peer, []).append(numbered_rule)
        placed_rules = [*self._by_peer.get(None, ()), *self._by_peer.get(peer, ())]
        return [rule for _, rule in sorted(placed_rules, key=itemgetter(0)) if rule.is_match(peer, port)]

    def add(self, rule: Rule) -> None:
        self._rules.append(rule)
        self._report_change()

    def remove(self, rule: Rule) -> bool:
        """Remove the first matching rule, or return False if there is none."""
        if rule not in self._rules:
            return False
        self._rules.remove(rule)
        self._report_change()
        return True

    def remove_marked(self, comment: str) -> None:
        kept_rules = [r for r in self._rules if r.comment != comment]
        if len(kept_rules) < len(self._rules):
            self._rules = kept_rules
            self._report_change()

    def clear(self) -> None:
        """Remove all rules, as happens when the container exits."""
        self.chains.clear()
        self.qdisc = ""
        if self._rules:
            self._rules.clear()
            self._report_change()

    def _report_change(self) -> None:
        self._by_peer = None
        self._on_change()

    def is_dns_blocked(self, resolver: str = "127.0.0.11") -> bool:
        for rule in self._rules:
            blocks_every_packet = rule.action in ("drop", "reject") and rule.probability >= 1
            matches_queries = rule.direction == "out" and rule.port == 53 and rule.peer in (None, resolver)
            if blocks_every_packet and matches_queries:
                return True
        return False
