"""Sample views of a TiDB cluster with SQL apps. Their counts pass through the real fold."""

from collections.abc import Callable, Iterable

import msgspec

from console.model.component import Role
from console.model.observation import Observation
from console.model.sql.app_traffic import APPS_KIND, AppCounts, AppRound
from console.model.sql.sql_evidence import SQL_MONITOR
from console.model.view import View
from console.monitor.state import fold
from console.tidb.app_counter import SUMMARY_DISABLED
from console.util.structs import replace

from . import fakes, parts

ROUND_S = 3
OUTAGE_AT = parts.NOW - 24
FAILED = AppCounts(errors={"1142": 12})
LONG_NAMES = tuple(f"{'customer_order_history_' * 3:.59}_{region}" for region in ("east", "west"))
CJK_NAME = "订单服务数据库生产环境华东一区"
Poll = Callable[[int], AppRound | None]  # The round that ends at a time, or None if there was no poll.


def add_tidb(view: View) -> View:
    servers = {name: replace(parts.build_container(name), role=Role.TIDB) for name in ("tidb0", "tidb1")}
    return fakes.change_view(view, cluster=replace(view.cluster, instances={**view.cluster.instances, **servers}))


def build_polled(poll: Poll, view: View | None = None) -> View:
    """Build a view after three minutes of polls."""
    view = add_tidb(view or fakes.build_view())
    counted = replace(view.cluster, t=0.0)
    for t in range(int(parts.NOW) - 180, int(view.now) + 1, ROUND_S):
        if (latest := poll(t)) is not None:
            counted = fold(counted, Observation(t, SQL_MONITOR, APPS_KIND, msgspec.to_builtins(latest)))
    return fakes.change_view(view, cluster=replace(view.cluster, apps=counted.apps))


def count_round(t: int, names: Iterable[str], down: Iterable[str] = ()) -> AppRound:
    """Count steady traffic, which differs by app. The apps in `down` get only errors after `OUTAGE_AT`."""
    apps = {name: AppCounts(successes=(n + 1) * (120 + t * (n + 1) % 7 * 4)) for n, name in enumerate(names)}
    return AppRound(ROUND_S, apps | dict.fromkeys(down if t > OUTAGE_AT else (), FAILED))


def build_apps(*names: str, down: Iterable[str] = (), view: View | None = None) -> View:
    return build_polled(lambda t: count_round(t, names, down), view)


def build_summary_disabled() -> View:
    disabled = AppRound(problem=SUMMARY_DISABLED)
    return build_polled(lambda t: count_round(t, ("shop", "billing")) if t <= OUTAGE_AT else disabled)


def list_tenants(count: int) -> list[str]:
    return [f"tenant{n}" for n in range(1, count + 1)]


def build_without_login(problem: str) -> View:
    view = add_tidb(fakes.build_view())
    return fakes.change_view(view, cluster=replace(view.cluster, sql=replace(view.cluster.sql, login_problem=problem)))
