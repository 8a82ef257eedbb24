"""Test how the cluster map shows stores and links during simulated faults.

In the steps of a simulated run, a string is a command, and a number is the seconds to wait.
On the map, ★ is a leader, ◆ an injected fault, ▸ the selection, and a heavy border (┏) an unhealthy component.
Each box has four links: one to PD, one to the clients, and two to its neighbors. A region is ★ on its leader, · on a
follower, and ? without a leader. A simulated cluster has 3 stores by default, and each store leads 4 regions.
"""

import asyncio
import re
from types import SimpleNamespace

import pytest

from console.model.application import ApplicationPhase, ApplicationState, Period
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.servers.state import Instance, SqlServer, Store, StoreMetrics
from console.model.view import View
from console.session.game_master import remove_opinion
from console.ui.cluster_map.map_reader import MapReader
from console.ui.cluster_map.nodes import FOLLOWER_CELL, LEADER_CELL, Node
from console.ui.cluster_map.server_load import describe_store_load
from console.ui.styled_text import get_plain_text
from console.ui.widgets.header import Header
from console.util.structs import replace
from tests.ui import fakes, parts
from tests.ui.driving import open_app
from tests.ui.map_reading import read_map
from tests.ui.playing import play


async def play_to_end(*steps: str | int, **options) -> View:
    return (await asyncio.to_thread(play, *steps, **options))[-1]


def strip_border(text: str) -> str:
    return "\n".join(text.splitlines()[1:-1])


@pytest.mark.longest
@pytest.mark.parametrize(
    ("fault", "word", "mark", "marked_links"),
    [
        ("isolate-peers", "from peers", "✖", 2),
        ("isolate-clients", "clients", "✖", 1),
        ("partition", "from all", "✖", 4),
        ("latency", "slow", "≈", 4),
        ("loss", "lossy", "%", 4),
        ("pause", "paused", "×", 4),
        ("kill", "down", "×", 4),
    ],
)
async def test_the_store_and_its_links_show_the_fault_without_colour(fault, word, mark, marked_links) -> None:
    view = await play_to_end(f"{fault} tikv1", 25)
    for size in ((80, 24), (120, 40), (160, 48)):
        map_text = strip_border(await read_map(view, size))
        assert word in map_text
        assert map_text.count(mark) == marked_links
        assert map_text.count("┏") == 1
        assert "━ tikv1◆ ━" in map_text


@pytest.mark.thorough
async def test_map_shows_leader_loss_and_reelection() -> None:
    views = await asyncio.to_thread(play, "isolate-peers tikv1", 25)
    electing = next(view for view in views if view.verdicts and view.now - view.latest_record.began > 6)
    assert "4 of 12 regions have no leader" in await read_map(electing)

    after = strip_border(await read_map(views[-1]))
    assert "?" not in after
    assert after.count("★") == 12 + 1, "all regions and PD have a leader"


@pytest.mark.thorough
async def test_link_partition_is_marked_and_revertible_by_name() -> None:
    view = await play_to_end("cut-between tikv0~tikv1", 3)
    async with open_app(view=view) as ui:
        assert strip_border(ui.read_text("#topology")).count("◆") == 3  # both stores and the link between them
        assert "Not detected yet: cut-between tikv0~tikv1" in ui.read_text("#diagnosis")

        await ui.run_command("revert tikv1~tikv0")
        assert "no active faults" not in ui.notice


@pytest.mark.thorough
async def test_blind_mode_still_marks_fault_on_map() -> None:
    """Blind mode hides platform events from detection, but the operator still sees what was injected."""
    view = await play_to_end("cut-between tikv0~tikv1", 3, blind=True)
    assert "◆" in await read_map(view)


@pytest.mark.thorough
async def test_drill_hides_the_link_and_the_state() -> None:
    """In a drill, the trainee finds the fault, so `remove_opinion` strips incidents and diagnoses from the view."""
    view = await play_to_end("isolate-peers tikv1", 25)
    async with open_app(view=replace(remove_opinion(view), injections=())) as ui:
        assert not {"✖", "┏", "?"} & set(ui.read_text("#topology"))
        assert "HEALTHY" not in ui.read_text(Header)
        assert not any(word in ui.read_text(Header) for word in ("LOST", "DOWN"))


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
async def test_six_stores_are_all_shown(size) -> None:
    view = await play_to_end("kill tikv4", 3, stores=6)
    text = await read_map(view, size)
    assert all(f"tikv{n}" in strip_border(text) for n in range(6))
    assert text.count("down") == 1


@pytest.mark.thorough
@pytest.mark.parametrize("stores", [4, 5, 6])
async def test_up_to_six_stores_are_boxes_with_all_their_links(stores) -> None:
    view = await play_to_end(f"partition tikv{stores - 1}", 3, stores=stores)
    map_text = strip_border(await read_map(view))
    assert all(re.search(f"[─━] ▸?tikv{n}◆? [─━]", map_text) for n in range(stores))
    assert map_text.count("✖") == 4


@pytest.mark.thorough
async def test_a_narrow_store_shows_a_star_for_each_leader() -> None:
    view = await play_to_end("kill tikv4", 3, stores=6)
    map_text = strip_border(await read_map(view, (80, 24)))

    stars_per_store = [row.count("★") for row in map_text.splitlines() if "4 leaders" in row]
    assert stars_per_store == [4] * 5  # the five surviving stores


@pytest.mark.thorough
@pytest.mark.parametrize(("size", "keys"), [((160, 48), ()), ((120, 40), ("z",)), ((160, 48), ("z",))])
async def test_a_large_pane_is_filled_with_a_tile_for_each_region(size, keys) -> None:
    async with open_app(view=await play_to_end("kill tikv1", 3), size=size) as ui:
        await ui.press(*keys)
        rows = [row[1:-1] for row in strip_border(ui.read_text("#topology")).splitlines()]

    # Adjacent tiles share a border, so double it to match each tile.
    tiles = re.findall("│ +[★·?] +│", "\n".join(rows).replace("│", "││"))
    used_rows = sum(bool(row.strip()) for row in rows)
    used_columns = max(len(row.strip()) for row in rows)

    assert len(tiles) == 3 * 12  # 3 stores, 12 regions
    assert used_rows > 0.7 * len(rows)
    assert used_columns > 0.9 * len(rows[0])


@pytest.mark.thorough
async def test_many_stores_are_grouped_by_the_zones_that_pd_knows() -> None:
    view = await play_to_end("kill tikv4", 3, stores=10, zones=3)
    map_text = strip_border(await read_map(view))
    assert all(word in map_text for word in ("─ zone a", "─ zone b", "─ zone c", "▸tikv0", "1 down", "tikv4◆"))
    zone_by_id = {store.pd.id: store.pd.zone for store in view.cluster.stores.values()}
    assert view.cluster.region_list.regions

    for region in view.cluster.region_list.regions:
        voter_zones = {zone_by_id[store_id] for store_id in region.voters}
        assert len(voter_zones) == 3


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
async def test_a_zone_names_its_stores_and_marks_only_the_failed_one(size) -> None:
    view = await play_to_end("pause tikv4", 5, stores=12, zones=3)
    map_text = strip_border(await read_map(view, size))
    healthy_stores = re.findall(r"tikv(\d+) +\d(?:★| leaders)", map_text)

    assert sorted(map(int, healthy_stores)) == [n for n in range(12) if n != 4]
    assert "‖ tikv4◆" in map_text
    assert "paused" in map_text
    assert not {"×", "┏", "…"} & set(map_text), "the zone itself is not marked, and no name is truncated"


@pytest.mark.thorough
async def test_a_zone_that_is_down_has_its_links_marked() -> None:
    view = await play_to_end("kill zone:zone-d", 5, stores=7, zones=4)
    map_text = strip_border(await read_map(view))
    assert "━ zone d ━" in map_text
    assert map_text.count("×") == 3


@pytest.mark.thorough
async def test_a_hot_region_is_marked_on_its_leader_and_not_on_the_clients() -> None:
    view = await play_to_end("hot-keys ycsb", 25)
    map_text = strip_border(await read_map(view))
    assert map_text.count("!") == map_text.count("hot region") == 1
    assert "slowed" in map_text


@pytest.mark.thorough
async def test_a_store_that_is_still_shutting_down_keeps_its_leaders() -> None:
    text = await read_map(await play_to_end("rolling-restart all", 12))  # At 12s, a store is stopping.
    assert "stopping" in text
    assert "no leader" not in text


def build_many_stores(count: int, **place) -> View:
    """Build a view in which tikv700 is down. Each keyword maps a store's number to its zone or host."""
    view = fakes.build_view()
    pd = view.cluster.stores["tikv0"].pd
    names = [f"tikv{n}" for n in range(count)]
    instances = {
        name: Instance(name, name, Role.STORE, "running", **{key: value(n) for key, value in place.items()})
        for n, name in enumerate(names)
    }
    instances["tikv700"] = replace(instances["tikv700"], state="exited")
    stores = {name: Store(name, replace(pd, id=n + 1)) for n, name in enumerate(names)}
    return replace(view, cluster=replace(view.cluster, stores=stores, instances=instances))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("place", "title"),
    [({"zone": lambda n: f"z{n % 3}"}, "z1"), ({"host": lambda n: f"h{n // 4}"}, "h175"), ({}, "tikv700")],
    ids=["three zones", "four stores per host", "no locations"],
)
async def test_one_dead_store_among_thousand_is_visible(place, title) -> None:
    map_text = strip_border(await read_map(build_many_stores(1000, **place), (80, 24)))
    assert all(word in map_text for word in (title, "tikv700", "down"))


async def test_tidb_is_drawn_above_clients() -> None:
    view = fakes.build_view()
    instances = {**view.cluster.instances, "tidb0": replace(parts.build_container("tidb0", "paused"), role=Role.TIDB)}
    text = await read_map(replace(view, cluster=replace(view.cluster, instances=instances)))
    rows = text.splitlines()
    top = next(number for number, row in enumerate(rows) if re.search("┏━+ tidb0 ━+┓", row))

    assert "paused" in rows[top + 1]
    assert "clients" in rows[top + 3]


@pytest.mark.thorough
async def test_the_keys_select_on_the_map_and_v_shows_the_table() -> None:
    async with open_app(view=fakes.build_view()) as ui:
        await ui.press("j")
        assert "▸ tikv1" in ui.read_text("#topology")

        await ui.press("v")
        assert "PD STATE" in ui.read_text("#topology")

        await ui.press("v", "f")
        assert ui.overlay.target == "tikv1"


@pytest.mark.thorough
@pytest.mark.parametrize(("level", "key"), [("zone", "k"), ("host", "G")])
async def test_a_zone_or_host_can_be_selected_and_faulted(level: str, key: str) -> None:
    """Servers are placed in n0 to n2 by their number.

    The cursor order is zones, stores, hosts. From tikv0, k therefore selects the last zone, and G the last host.
    """
    view = fakes.build_view()
    instances = {name: replace(each, **{level: f"n{name[-1]}"}) for name, each in view.cluster.instances.items()}
    async with open_app(view=replace(view, cluster=replace(view.cluster, instances=instances))) as ui:
        await ui.press(key)
        text = ui.read_text("#topology")
        assert all(part in text for part in (f"▸ {level} n2", "▸pd2", "═ ▸tikv2 ═"))

        await ui.press("f", *"kill", "enter")
        assert ui.overlay.build_request().selector == f"{level}:n2"

        # The o key confirms injecting alongside an existing fault on tikv0.
        ui.overlay.show_preview(replace(ui.overlay.preview, needs_confirmation=True, faulted=("tikv0",)))
        await ui.press("o")
        assert ui.overlay.build_request().alongside == ("tikv0",)

        # In the table, the selection falls back to a store.
        await ui.press("escape", "escape", "v", "f")
        assert ui.overlay.target == "tikv2"


@pytest.mark.thorough
async def test_selection_pointer_and_hint_remain_with_stale_source() -> None:
    view = fakes.build_view()
    sources = {name: replace(source, ok=False, last_ok=view.now - 9) for name, source in view.cluster.sources.items()}
    async with open_app(view=replace(view, cluster=replace(view.cluster, sources=sources))) as ui:
        await ui.press("j")
        text = ui.read_text("#topology")
        assert re.findall("╭─+ ▸(.*?) ─+╮", text) == ["tikv1"]
        assert re.search(r"▸ tikv1 · \S+ stale 9s", text)


@pytest.mark.thorough
async def test_a_demo_highlights_no_box_until_the_presenter_selects_one() -> None:
    async with open_app(view=replace(fakes.build_demo(), is_presented=True)) as ui:
        assert "▸tikv" not in ui.read_text("#topology")
        await ui.press("j")
        assert "▸tikv" in ui.read_text("#topology")


async def test_a_click_selects_a_box() -> None:
    async with open_app(view=fakes.build_view()) as ui:
        y, row = next((y, row) for y, row in enumerate(ui.read_text("#topology").splitlines()) if "─ tikv2" in row)
        await ui.pilot.click("#topology", offset=(row.index("tikv2"), y + 1))
        assert ui.app.current.target == "tikv2"


def count_stars(leaders: int, regions: int) -> int:
    """Count the leader marks when a store's regions are scaled down to ten cells."""
    cells = (LEADER_CELL,) * leaders + (FOLLOWER_CELL,) * (regions - leaders)
    return Node.fit_cells(SimpleNamespace(cells=cells), room=10).count(LEADER_CELL)


@pytest.mark.parametrize(("leaders", "stars"), [(0, 0), (4, 1), (31, 5), (72, 10)])
def test_stars_of_large_stores_keep_their_proportions(leaders: int, stars: int) -> None:
    """The leaders' share of the ten cells is rounded up: 31 of 72 is 4.3 cells."""
    assert count_stars(leaders, regions=72) == stars


@pytest.mark.parametrize("regions", [12, 25, 30, 31, 72])
def test_more_leaders_never_show_as_fewer_stars(regions: int) -> None:
    stars = [count_stars(leaders, regions) for leaders in range(regions + 1)]
    assert stars == sorted(stars)


@pytest.mark.parametrize(("age_s", "text"), [(2, "100 req/s · 2.0ms"), (30, "100 req/s (32s old)")])
def test_old_store_load_shows_its_age(age_s: int, text: str) -> None:
    """After 15s, the age replaces the latency. It counts from the middle of the 4s scrape interval, which adds 2s."""
    rates = {"grpc_n": 100.0, "grpc_s": 0.2}  # 100 requests take 0.2s in total.
    metrics = StoreMetrics(at=100 - age_s, values={}, rates=rates, seconds=4)
    cluster = Cluster(t=100, stores={"tikv0": Store("tikv0", metrics=metrics)})
    assert describe_store_load(cluster, ["tikv0"]) == text


def remove_workload(view: View) -> View:
    return fakes.change_view(view, cluster=replace(view.cluster, workload=Cluster().workload))


def read_server_labels(room: int, second_state: str = "running", view: View | None = None) -> str:
    """Return the map's labels for tidb0 (7 QPS) and tidb1 (8 QPS), fitted into `room` columns."""
    view = view or remove_workload(fakes.build_view())
    instances = dict(view.cluster.instances)
    sql_servers = {}
    for name, state, rate in (("tidb0", "running", 7.0), ("tidb1", second_state, 8.0)):
        instances[name] = replace(parts.build_container(name, state), role=Role.TIDB)
        sql_servers[name] = SqlServer(metrics=StoreMetrics(view.cluster.t, {}, {"sql_n": rate}))
    view = replace(view, cluster=replace(view.cluster, instances=instances, sql_servers=sql_servers))
    return "".join(get_plain_text(text) for _, text in MapReader(view, "").read_content(max_nodes=3).fit_servers(room))


def test_shares_replace_qps_beside_a_workload_rate_or_a_data_check() -> None:
    for view in (fakes.build_view(), fakes.build_diagnosed(), remove_workload(fakes.build_checking())):
        assert read_server_labels(room=40, view=view) == "● tidb0 47% of QPS ● tidb1 53% of QPS"
        assert read_server_labels(room=27, view=view) == "2 TiDB · 47/53% of QPS"
        assert read_server_labels(room=11, view=view) == "TiDB 47/53%"


def test_a_lost_tidb_server_leaves_its_share_to_the_others() -> None:
    assert "tidb0 100% of QPS" in read_server_labels(room=60, second_state="exited", view=fakes.build_view())


def test_tidb_servers_that_do_not_fit_share_a_label_unless_one_is_unhealthy() -> None:
    assert read_server_labels(room=27) == "● tidb0 7 QPS ● tidb1 8 QPS"
    assert read_server_labels(room=26) == "2 TiDB servers · 15 QPS"
    assert read_server_labels(room=16) == "2 TiDB · 15 QPS"
    assert read_server_labels(room=10) == "2 TiDB"
    assert "tidb1 paused" in read_server_labels(room=26, second_state="paused")


def test_a_killed_store_keeps_its_zone() -> None:
    view = fakes.build_view()
    zones = {"tikv0": "a", "tikv1": "b", "tikv2": "c"}
    stores = {name: replace(each, pd=replace(each.pd, zone=zones[name])) for name, each in view.cluster.stores.items()}
    instances = {**view.cluster.instances, "tikv1": parts.build_container("tikv1", "exited")}
    view = replace(view, cluster=replace(view.cluster, stores=stores, instances=instances))
    node = next(node for node in MapReader(view, "").read_content(max_nodes=3).nodes if node.title == "tikv1")

    assert node.status[0] == "down"
    assert node.detail[0] == "zone b"


@pytest.mark.parametrize(("ended_s_ago", "status"), [(0, "request hung"), (5, "available")])
async def test_app_is_not_shown_as_available_while_a_request_hangs(ended_s_ago, status) -> None:
    view = fakes.build_view()
    now = view.cluster.t
    hangs = (Period(now - 20, now - ended_s_ago),)
    app = ApplicationState(ApplicationPhase.RUNNING, within_s=10, t=now, decided_until=now, last_pass=now, hangs=hangs)
    assert status in await read_map(replace(view, cluster=replace(view.cluster, application=app)), (120, 40))
