"""Test attributing the pings of two origins, pd0 and pd1, to single servers."""

import pytest

from console.platforms.docker.ping_links import LIVE_S, PingLinks

SERVERS = ("pd0", "pd1", "pd2", "tikv0", "tikv1")


def ping(links: PingLinks, t: float, faulty: str = "", origins: tuple[str, ...] = SERVERS[:2]) -> None:
    for origin in origins:
        for peer in set(SERVERS) - {origin}:
            is_affected = faulty in (origin, peer)
            links.add_reply(t, (origin, peer), 50.0 if is_affected else 0.1, gaps=int(is_affected))


@pytest.mark.parametrize("faulty", SERVERS)
def test_only_the_faulty_server_is_blamed(faulty: str) -> None:
    links = PingLinks()
    ping(links, 1.0, faulty)

    assert links.take_samples(1.0) == {name: (1, 50.0) if name == faulty else (0, 0.1) for name in SERVERS}


def test_loss_is_reported_once() -> None:
    links = PingLinks()
    ping(links, 1.0, "tikv1")
    links.take_samples(1.0)

    assert links.take_samples(1.2) == {}
    ping(links, 1.5)
    assert links.take_samples(1.5)["tikv1"] == (0, 0.1)


def test_single_origin_says_nothing_about_its_peers() -> None:
    links = PingLinks()
    ping(links, 1.0)
    ping(links, 2.0 + LIVE_S, "pd0", origins=("pd0",))

    assert list(links.take_samples(2.0 + LIVE_S)) == ["pd0"]
