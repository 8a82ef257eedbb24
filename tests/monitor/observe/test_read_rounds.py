"""Test read probe rounds against mock stores.

Each 1s round reads one region per store. A read that is rejected or unanswered is resent to all of the region's stores.
If it outlasts its round, the next round reads all regions to count the affected ones.
"""

from collections import Counter

from console.model.clients.reads import MAX_SAMPLED_REGIONS, ReadRound
from console.monitor.observe.read_probes.read_rounds import MAX_READS_PER_ROUND, ReadRequest, ReadRounds, choose_sample


class MockStores:
    """Stores that hold every region. By default, stores 1, 2 and 3 each lead three of nine regions.

    The leader serves a read and followers reject it. Stores in `silent` never respond.
    """

    def __init__(self, count: int = 3, regions: int = 9) -> None:
        self.ids = list(range(1, count + 1))
        self.leaders = {b"%03d" % n: self.ids[n % count] for n in range(regions)}
        self.silent: set[int] = set()
        self.sent: list[ReadRequest] = []
        self._answered = 0
        self.rounds = ReadRounds(list_voters=lambda key: self.ids, send=self.sent.append, now=lambda: 0.0)
        self.rounds.set_sample(dict(self.leaders))

    def run_round(self) -> ReadRound:
        self.rounds.begin_round()
        self._answer()
        self.rounds.repeat_open_reads()
        self._answer()
        return self.rounds.end_round(seconds=1.0)

    def elect(self, old: int, new: int) -> None:
        self.leaders = {key: new if store == old else store for key, store in self.leaders.items()}

    def _answer(self) -> None:
        while self._answered < len(self.sent):
            request = self.sent[self._answered]
            self._answered += 1
            leader = self.leaders[request.key]
            if request.store in self.silent:
                continue
            self.rounds.take_answer(request, is_served=request.store == leader)


def test_healthy_round_reads_each_store_once_and_rotates_regions() -> None:
    stores = MockStores()
    results = [stores.run_round() for _ in range(3)]
    assert [sorted(read.store for read in result.served) for result in results] == [[1, 2, 3]] * 3
    assert all(result.serving_percent == 100 and not result.waited_s for result in results)
    assert Counter(request.key for request in stores.sent) == dict.fromkeys(stores.leaders, 1)


def test_unresponsive_store_stalls_its_regions_until_election() -> None:
    stores = MockStores()
    stores.silent = {1}
    results = [stores.run_round() for _ in range(4)]
    # `stalled` has a store ID per stalled region: first one region of store 1, then all three.
    assert [result.stalled for result in results] == [(1,), (1, 1, 1), (1, 1, 1), (1, 1, 1)]
    assert [result.waited_s for result in results] == [1, 2, 3, 4]
    assert [each.is_stall for each in results] == [False, True, True, True]  # a wait of one round is only a slow read

    stores.elect(old=1, new=2)
    assert [stores.run_round().stalled for _ in range(5)] == [()] * 5

    stores.sent.clear()
    stores.run_round()
    assert len({request.key for request in stores.sent}) == 2, "only the two leaders are read"


def test_a_moved_leader_is_found_within_the_round_and_remembered() -> None:
    stores = MockStores(regions=1)
    stores.elect(old=1, new=3)
    assert [read.store for read in stores.run_round().served] == [3]
    stores.sent.clear()
    stores.rounds.begin_round()
    assert [request.store for request in stores.sent] == [3]


def test_the_sample_is_bounded_and_has_every_store() -> None:
    """Store 1 leads the first 190 regions, and must not crowd out ten stores that lead one each."""
    leaders = {b"%03d" % n: 1 if n < 190 else n for n in range(200)}
    sample = choose_sample(leaders)
    assert len(sample) == MAX_SAMPLED_REGIONS
    assert set(sample.values()) == set(leaders.values())


def test_large_cluster_is_read_round_robin() -> None:
    stores = MockStores(count=2 * MAX_READS_PER_ROUND, regions=2 * MAX_READS_PER_ROUND)

    first = {read.store for read in stores.run_round().served}
    second = {read.store for read in stores.run_round().served}

    assert len(first) == MAX_READS_PER_ROUND
    assert first | second == set(stores.ids)
