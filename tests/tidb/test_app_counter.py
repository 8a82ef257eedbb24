"""Test the path from TiDB's counters to the apps that are named as down, with the mixes of apps that clusters have."""

import copy
from collections import Counter
from collections.abc import Callable
from itertools import cycle, islice
from random import Random

import msgspec
import pytest

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.sql.app_traffic import APPS_KIND, MAX_APPS, OTHER_APPS, AppRound
from console.model.sql.sql_evidence import SQL_MONITOR
from console.monitor.state import fold
from console.tidb.app_counter import SUMMARY_DISABLED, AppCounter
from console.tidb.app_queries import Category, Client, Errors, ServerCounters, Sessions, StatementProfile, Totals

POLL_S = 2.0
SHOP = Client("shop", "shop")
BILLING = Client("billing", "billing")
QUICK = {"insert": StatementProfile(100, 0.5, 0.001, 0.01)}


class Tidb:
    """Two servers whose counters the test moves, and a console that polls them."""

    def __init__(self) -> None:
        self.servers = [ServerCounters(name, is_summary_enabled=True) for name in ("a", "b")]
        self.cluster = Cluster()
        self.ever_down: set[str] = set()
        self.usual = QUICK
        self._counter = AppCounter()
        self._first_error_at: dict[tuple[str, str], float] = {}

    def run(self, client: Client, count: int = 1, category: Category = Category.WORK, *, errors: int = 0) -> None:
        statements = self.servers[0].statements
        new = Totals(count, errors, 0.0, int(self.cluster.t), int(self.cluster.t))
        statements[client, category] = (
            new.combine(statements[client, category]) if (client, category) in statements else new
        )

    def fail(self, client: Client, code: str = "1142", count: int = 1) -> None:
        if count:
            key = client.user, code
            span_s = int(self.cluster.t - self._first_error_at.setdefault(key, self.cluster.t))
            self.servers[1].errors[key] = Errors(self.servers[1].errors.get(key, Errors()).total + count, span_s, 60)

    def add_old_errors(self, client: Client, code: str, count: int, age_s: int) -> None:
        self._first_error_at[client.user, code] = self.cluster.t - age_s
        self.fail(client, code, count)

    def restart_console(self) -> None:
        self._counter = AppCounter()
        self.cluster = Cluster(t=self.cluster.t)

    def evict(self, client: Client, count: int) -> None:
        totals = self.servers[0].statements[client, Category.WORK]
        self.servers[0].statements[client, Category.WORK] = totals._replace(executions=totals.executions - count)
        self.run(Client("", ""), count, Category.EVICTED)

    def connect(self, client: Client, digest: str = "", age_s: int = 0, transactions: int = 0) -> None:
        self.servers[0].sessions.append(Sessions(client, digest, 1, age_s, transactions))

    def poll(self) -> AppRound:
        t = self.cluster.t + POLL_S
        latest = self._counter.count(t, copy.deepcopy(self.servers), self.usual)
        self.servers[0].sessions.clear()
        data = msgspec.json.decode(msgspec.json.encode(latest))
        self.cluster = fold(self.cluster, Observation(t, SQL_MONITOR, APPS_KIND, data))
        assert self.cluster.apps.latest == latest
        self.ever_down.update(self.cluster.apps.list_down())
        return latest

    def repeat(self, seconds: float, step: Callable[[int], object]) -> list[str]:
        """Run `step` with the elapsed seconds before each poll, and return the apps that are down at the end."""
        for elapsed_s in range(0, int(seconds), int(POLL_S)):
            step(elapsed_s)
            self.poll()
        return self.cluster.apps.list_down()


def start(*clients: Client) -> Tidb:
    tidb = Tidb()
    tidb.repeat(20, lambda _: [tidb.run(client, 100 if index == 0 else 1) for index, client in enumerate(clients)])
    return tidb


def test_small_app_is_down_after_ten_seconds_and_until_its_first_success() -> None:
    tidb = start(SHOP, BILLING)

    def fail(_: int) -> None:
        tidb.run(SHOP, 100)
        tidb.fail(BILLING)

    assert tidb.repeat(8, fail) == []
    assert tidb.repeat(2, fail) == ["billing"]
    assert tidb.repeat(2, lambda _: tidb.run(BILLING)) == []
    assert tidb.ever_down == {"billing"}


def fail_in_transaction(tidb: Tidb, reads: int) -> None:
    tidb.run(BILLING, 1, Category.BEGIN)
    tidb.run(BILLING, 1, Category.ROLLBACK)
    tidb.run(BILLING, reads)
    tidb.fail(BILLING)


HARMLESS = {
    "stops": lambda tidb, _: None,
    "keeps an idle pool": lambda tidb, _: (tidb.connect(BILLING), tidb.run(BILLING, 1, Category.SETUP)),
    "runs as a cron job": lambda tidb, t: t % 30 or tidb.run(BILLING, 500),
    "has one failing query": lambda tidb, _: (tidb.run(BILLING), tidb.fail(BILLING, count=5)),
    "fails once": lambda tidb, t: t or tidb.fail(BILLING, count=2),
    "runs a new export": lambda tidb, t: tidb.connect(BILLING, "export", t),
    "serves reads beside a failing transaction": lambda tidb, _: fail_in_transaction(tidb, reads=5),
    "rolls back every read, of which half fail": lambda tidb, _: (
        tidb.run(BILLING),
        tidb.fail(BILLING),
        tidb.run(BILLING, 2, Category.ROLLBACK),
    ),
    "reads in one endless transaction": lambda tidb, _: (
        tidb.run(BILLING),
        tidb.fail(BILLING),
        tidb.connect(BILLING, transactions=1),
    ),
    "commits other transactions": lambda tidb, _: (fail_in_transaction(tidb, 1), tidb.run(BILLING, 1, Category.COMMIT)),
}
OUTAGES = {
    "cannot log in": lambda tidb, _: tidb.fail(BILLING, "1045"),
    "fails while running": lambda tidb, _: (tidb.run(BILLING, errors=1), tidb.fail(BILLING, "1062")),
    "passes only its pool's checks": lambda tidb, _: (tidb.run(BILLING, 9, Category.SETUP), tidb.fail(BILLING)),
    "reads before each transaction fails": lambda tidb, _: fail_in_transaction(tidb, reads=2),
    "waits in its only session": lambda tidb, t: tidb.connect(BILLING, "insert", t + 1),
    "reconnects, reads and hangs without a BEGIN": lambda tidb, _: (
        tidb.run(BILLING),
        tidb.connect(BILLING, "insert", 2, transactions=1),
    ),
    "tries every few seconds": lambda tidb, t: t % 6 or tidb.fail(BILLING),
}


@pytest.mark.parametrize("name", [*HARMLESS, *OUTAGES])
def test_app_is_down_only_if_it_keeps_trying_and_gets_nothing(name: str) -> None:
    tidb = start(SHOP, BILLING)
    step = (HARMLESS | OUTAGES)[name]
    tidb.repeat(14 if name in OUTAGES else 120, lambda t: (tidb.run(SHOP, 100), step(tidb, t)))
    assert tidb.ever_down == ({"billing"} if name in OUTAGES else set())


@pytest.mark.parametrize(("usual_s", "down"), [(0.5, ["billing"]), (20.0, [])])
def test_session_waits_only_if_its_statement_is_usually_much_faster(usual_s: float, down: list[str]) -> None:
    tidb = start(SHOP, BILLING)
    tidb.usual = {"report": StatementProfile(5, 5 * usual_s, usual_s, usual_s)}
    assert tidb.repeat(30, lambda t: tidb.connect(BILLING, "report", t + 1)) == down


def roll_over(tidb: Tidb) -> None:
    tidb.servers[0].window += 1
    tidb.servers[0].statements.clear()


DISRUPTIONS = {
    "rollover": roll_over,
    "cleared summary": lambda tidb: tidb.servers[0].statements.clear(),
    "new server": lambda tidb: tidb.servers.append(ServerCounters("c", is_summary_enabled=True)),
    "lost server": lambda tidb: tidb.servers.pop(),
}


@pytest.mark.parametrize("name", DISRUPTIONS)
def test_round_across_a_discontinuity_is_not_measured(name: str) -> None:
    tidb = start(SHOP, BILLING)
    intervals = tidb.cluster.apps.loads["shop"].intervals
    DISRUPTIONS[name](tidb)
    tidb.run(SHOP, 7)
    assert not tidb.poll().seconds
    assert tidb.cluster.apps.loads["shop"].intervals == intervals
    tidb.run(SHOP, 9)
    assert tidb.poll().apps["shop"].successes == 9


def test_errors_during_a_rollover_are_kept() -> None:
    tidb = start(SHOP, BILLING)
    roll_over(tidb)
    tidb.fail(BILLING, count=3)
    tidb.poll()
    tidb.fail(BILLING, count=4)
    assert tidb.poll().apps["billing"].errors == {"1142": 7}


def test_disabled_summary_is_named_and_makes_no_app_look_down() -> None:
    tidb = start(SHOP, BILLING)
    tidb.servers[0].is_summary_enabled = False
    assert tidb.repeat(30, lambda _: tidb.fail(SHOP)) == []
    assert tidb.cluster.apps.latest.problem == SUMMARY_DISABLED
    assert not tidb.cluster.apps.is_counted(tidb.cluster.t)


def test_evictions_hide_only_the_apps_whose_statements_they_may_offset() -> None:
    tidb = start(SHOP, BILLING)

    def step(_: int) -> None:
        tidb.run(SHOP, 10)
        tidb.evict(SHOP, 10)
        tidb.fail(SHOP)
        tidb.fail(BILLING)

    assert tidb.repeat(30, step) == ["billing"]
    assert tidb.cluster.apps.latest.unmeasured == ("shop",)
    tidb.run(SHOP)
    assert tidb.poll().apps["shop"].errors == {"1142": 15}


def test_evictions_do_not_hide_an_app_whose_statements_all_fail() -> None:
    tidb = start(SHOP, BILLING)
    fail = OUTAGES["fails while running"]
    assert tidb.repeat(12, lambda t: (tidb.run(SHOP, 100), tidb.evict(SHOP, 10), fail(tidb, t))) == ["billing"]


def test_idle_app_with_a_recent_error_is_a_suspect() -> None:
    tidb = start(SHOP, BILLING)
    tidb.servers[1].errors = dict.fromkeys(
        [("shop", "1062"), ("billing", "1142"), ("visitor", "1045")], Errors(1, 0, 3601)
    )
    tidb.poll()
    tidb.run(SHOP)
    assert tidb.poll().suspects == ("billing",)


@pytest.mark.parametrize(
    ("clients", "names"),
    [
        ([Client("shop_rw", "prod"), Client("reports", "prod")], {"shop_rw", "reports"}),
        ([Client("root", "shop")], {"shop"}),
        ([Client("app", "shop"), Client("app", "billing")], {"shop", "billing"}),
        ([SHOP, BILLING, Client("etl", "shop"), Client("etl", "billing")], {"shop", "billing", "etl"}),
        ([Client("shop", "")], {"shop"}),
    ],
)
def test_apps_are_named_by_user_or_database(clients: list[Client], names: set[str]) -> None:
    assert start(*clients).cluster.apps.latest.apps.keys() == names


def test_users_that_run_the_same_statement_become_one_app() -> None:
    web = Client("web", "shop")
    worker = Client("worker", "shop")
    tidb = start(web)
    statements = tidb.servers[0].statements
    statements[worker, Category.WORK] = statements.pop((web, Category.WORK))
    tidb.run(worker, 5)
    assert {name: counts.successes for name, counts in tidb.poll().apps.items()} == {"shop": 5}
    assert tidb.repeat(30, lambda _: (tidb.run(worker, 5), tidb.fail(web))) == []


@pytest.mark.parametrize(("is_connected", "down"), [(True, ["billing"]), (False, [])])
def test_errors_of_a_shared_user_go_to_the_app_that_fell_silent(is_connected: bool, down: list[str]) -> None:
    shop = Client("app", "shop")
    billing = Client("app", "billing")
    tidb = start(shop, billing)
    assert (
        tidb.repeat(12, lambda _: (tidb.run(shop, 100), tidb.fail(billing), is_connected and tidb.connect(billing)))
        == down
    )
    assert sum(each.errors for each in tidb.cluster.apps.loads["shop"].intervals) == 0


def test_standing_errors_of_a_shared_user_do_not_go_to_an_app_that_stops() -> None:
    shop = Client("app", "shop")
    billing = Client("app", "billing")
    tidb = start(shop, billing)
    tidb.repeat(60, lambda _: (tidb.run(shop, 100), tidb.run(billing), tidb.fail(shop)))
    assert tidb.repeat(60, lambda _: (tidb.run(shop, 100), tidb.fail(shop), tidb.connect(billing))) == []


def test_monitors_and_long_forgotten_clients_are_not_apps() -> None:
    exporter = Client("exporter", "")
    forgotten = Client("old", "")
    tidb = Tidb()
    tidb.add_old_errors(forgotten, "1045", count=3600, age_s=7200)
    tidb.repeat(6, lambda _: tidb.run(exporter, 3, Category.MONITORING))

    def step(_: int) -> None:
        tidb.run(exporter, 3, Category.MONITORING)
        tidb.fail(exporter, "1227")
        tidb.fail(forgotten, "1045")
        tidb.fail(BILLING, "1045")  # It has failed since before the summary's window opened.

    assert tidb.repeat(20, step) == ["billing"]


@pytest.mark.parametrize(("old_errors", "per_round"), [(1, 1), (1, 20), (18_000, 20)])
def test_errors_of_yesterday_do_not_hide_an_app(old_errors: int, per_round: int) -> None:
    tidb = Tidb()
    tidb.add_old_errors(BILLING, "1045", old_errors, age_s=86_400)
    assert tidb.repeat(20, lambda _: tidb.fail(BILLING, "1045", per_round)) == ["billing"]


@pytest.mark.parametrize(("database", "is_repeated"), [("billing", False), ("billing", True), ("", False)])
def test_app_that_reads_metadata_when_it_connects_is_no_monitor(database: str, is_repeated: bool) -> None:
    tidb = start(SHOP)

    def step(t: int) -> None:
        if is_repeated or not t:
            tidb.run(Client("billing", database), 10, Category.MONITORING)
        tidb.fail(BILLING, "1146", 5)

    assert tidb.repeat(12, step) == ["billing"]


@pytest.mark.parametrize("is_executed", [False, True])
@pytest.mark.parametrize("broken", [0, 1, 16])
def test_user_with_many_quiet_databases_is_judged_as_a_whole(broken: int, is_executed: bool) -> None:
    tenants = [Client("saas", f"tenant{number}") for number in range(16)]
    tidb = Tidb()
    for tenant in tenants:
        tidb.run(tenant, 6)
    turns = cycle(tenants)

    def step(failing: list[Client]) -> None:
        for tenant in islice(turns, 3):
            if tenant in failing:
                tidb.fail(tenant)
            if is_executed or tenant not in failing:
                tidb.run(tenant, errors=int(tenant in failing))

    tidb.repeat(60, lambda _: step([]))
    assert tidb.repeat(14, lambda _: step(tenants[:broken])) == (["saas"] if broken == len(tenants) else [])
    assert tidb.repeat(2, lambda _: step([])) == []


@pytest.mark.parametrize(("failing_s", "down"), [(60, ["billing"]), (20, [])])
def test_new_console_names_the_app_of_a_shared_user_that_stopped_when_the_errors_began(
    failing_s: int, down: list[str]
) -> None:
    shop = Client("app", "shop")
    billing = Client("app", "billing")
    tidb = start(shop, billing)
    tidb.repeat(60 - failing_s, lambda _: tidb.run(shop, 100))

    def step(_: int) -> None:
        tidb.run(shop, 100)
        tidb.fail(billing)
        tidb.connect(billing)

    tidb.repeat(failing_s, step)
    tidb.restart_console()
    assert tidb.repeat(14, step) == down


def test_session_without_a_database_waits_in_that_of_its_statement() -> None:
    tidb = start(Client("app", "shop"), Client("app", "billing"))
    tidb.usual = {"insert": QUICK["insert"]._replace(database="billing")}
    assert tidb.repeat(12, lambda t: tidb.connect(Client("app", ""), "insert", t + 1)) == ["billing"]


def test_earlier_outage_does_not_make_a_hung_statement_look_usual() -> None:
    tidb = start(SHOP, BILLING)
    tidb.usual = {"insert": StatementProfile(executions=30, seconds=160.1, min_s=0.002, max_s=40.0)}
    assert tidb.repeat(12, lambda t: tidb.connect(BILLING, "insert", t + 1)) == ["billing"]


def test_statement_of_root_in_another_database_is_not_credited_to_its_only_app() -> None:
    tidb = start(Client("root", "shop"))
    tidb.run(Client("root", "billing"))
    assert tidb.poll().apps == {}


def test_outage_of_a_new_app_begins_with_its_first_error() -> None:
    tidb = start(SHOP)
    assert tidb.repeat(10, lambda _: tidb.fail(BILLING)) == ["billing"]
    assert sum(each.errors for each in tidb.cluster.apps.loads["billing"].intervals) == 5
    assert tidb.repeat(2, lambda _: tidb.run(BILLING)) == []


def test_outage_of_a_new_app_begins_after_its_last_success() -> None:
    tidb = start(SHOP)
    assert tidb.repeat(10, lambda t: (tidb.fail(BILLING), t == 4 and tidb.run(BILLING))) == []


@pytest.mark.parametrize(("errors", "served"), [(0, {"billing"}), (1, set())])
def test_one_server_can_show_that_an_app_is_served(errors: int, served: set[str]) -> None:
    tidb = start(SHOP, BILLING)
    tidb.run(BILLING)
    tidb.servers[0].errors["billing", "1142"] = Errors(errors)
    assert tidb._counter.list_served(tidb.servers[:1]) == served


def test_new_app_that_hangs_after_one_statement_is_down() -> None:
    tidb = start(SHOP)
    tidb.run(BILLING)
    tidb.poll()
    assert tidb.repeat(12, lambda t: tidb.connect(BILLING, "insert", t + 1)) == ["billing"]
    assert tidb.repeat(2, lambda _: tidb.run(BILLING)) == []


def test_person_at_a_prompt_is_no_app() -> None:
    person = Client("admin", "shop")
    tidb = start(SHOP)
    tidb.repeat(6, lambda _: tidb.run(person))
    tidb.repeat(16, lambda t: t % 4 or tidb.fail(person, "1064"))
    assert (tidb.ever_down, tidb.cluster.apps.loads.keys()) == (set(), {"shop"})


def test_apps_are_bounded_and_the_rest_are_grouped() -> None:
    tidb = start(*(Client(f"user{index}", f"db{index}") for index in range(200)))
    latest = tidb.cluster.apps.latest
    assert len(latest.apps) == len(tidb.cluster.apps.loads) == MAX_APPS
    assert latest.apps[OTHER_APPS].successes == 200 - (MAX_APPS - 1)


def test_password_scan_leaves_room_for_an_app() -> None:
    tidb = start(SHOP)
    tidb.repeat(4, lambda t: [tidb.fail(Client(f"guess{t}-{index}", ""), "1045", 5) for index in range(200)])
    tidb.run(BILLING, 5)
    assert "billing" in tidb.poll().apps


@pytest.mark.parametrize("seed", range(10))
def test_counts_are_exact_and_only_the_failing_app_is_down(seed: int) -> None:
    random = Random(seed)
    rates = {Client(f"user{index}", f"db{index}"): random.choice([1, 3, 500]) for index in range(random.randint(2, 9))}
    victim = random.choice(list(rates))
    tidb = start(*rates)
    began = tidb.cluster.t
    successes = Counter[str]()
    errors = Counter[str]()

    def step(t: int) -> None:
        for client, rate in rates.items():
            count = random.randint(1, rate)
            failed = count if client == victim and t >= 20 else random.randint(0, count - 1)
            tidb.run(client, count - failed)
            tidb.fail(client, count=failed)
            successes[client.user] += count - failed
            errors[client.user] += failed

    assert tidb.repeat(40, step) == [victim.user]
    assert tidb.ever_down == {victim.user}
    for name, load in tidb.cluster.apps.loads.items():
        intervals = [each for each in load.intervals if each.t > began]
        assert (sum(each.count for each in intervals), sum(each.errors for each in intervals)) == (
            successes[name],
            errors[name],
        )
