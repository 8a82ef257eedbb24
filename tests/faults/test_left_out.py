"""Test which out-of-reach servers a fault names. The platform has `tikv0` (zone a, host h0), `pd0` and `tidb0`."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from console.faults.left_out import list_left_out
from console.faults.pd_queries import PdQueries
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.servers.placement import PlacedStore, Placement
from console.model.servers.state import PdStore, Store
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.names import guess_role
from console.tikv.pd_client import PdResponse

LOCAL = [InstanceFacts(n, n, n, guess_role(n), "lab", addresses=(n,)) for n in ("tikv0", "pd0", "tidb0")]
NOT_FOUND = PdResponse("pd0", 404)
TSO_MEMBERS = PdResponse("pd0", 200, [{"name": "tso-0", "service-addr": "http://tso-0:2379"}])


async def find(
    domain: str = "zone:a",
    *,
    store: dict[str, str] | None = None,
    state: str = "Up",
    members: tuple[str, ...] = (),
    sql: Any = ("tidb0:4000",),
    peers: tuple[Role, ...] = (),
    tso: PdResponse = NOT_FOUND,
) -> tuple[str, ...]:
    """Return what a fault leaves out. `store` holds the labels of a remote store, if there is one."""
    labels = {"tikv0": {"zone": "a", "host": "h0"}} | ({} if store is None else {"far": store})
    stores = {
        name: Store(name, PdStore(1, f"{name}:20160", state, 0, 0, 0, 0, zone=each.get("zone", "")))
        for name, each in labels.items()
    }
    guard_input: Any = SimpleNamespace(
        cluster=Cluster(stores=stores, member_names={name: name for name in ("pd0", *members)}),
        placement=Placement(stores={name: PlacedStore(each) for name, each in labels.items()}),
        fault=FAULTS["kill"],
        domain=domain,
        instances=LOCAL,
        targets=LOCAL[:1],
    )
    lab = AsyncMock(is_embedded=False)
    lab.pd_queries.list_sql_addresses.side_effect = [sql]
    lab.pd.request_any.side_effect = lambda _, path, api: (
        tso if api + path == "/pd/api/v2/ms/members/tso" else NOT_FOUND
    )
    lab.pd_queries.list_microservices = PdQueries(lab).list_microservices
    return await list_left_out(lab, guard_input, peers, site_servers=())


@pytest.mark.parametrize(
    ("options", "names"),
    [
        pytest.param({}, (), id="all in reach"),
        pytest.param({"store": {"zone": "a"}}, ("far:20160",), id="same zone"),
        pytest.param({"store": {"zone": "b"}}, (), id="other zone"),
        pytest.param({"store": {}}, ("far:20160",), id="unknown zone"),
        pytest.param({"store": {"zone": "a"}, "state": "Down"}, (), id="down"),
        pytest.param({"domain": "host:h0", "store": {"zone": "a"}}, ("far:20160",), id="unknown host"),
        pytest.param({"domain": "host:h0", "store": {"zone": "a", "host": "h1"}}, (), id="other host"),
        pytest.param({"domain": "", "store": {"zone": "a"}}, (), id="one server"),
        pytest.param({"store": {"zone": "b"}, "peers": (Role.STORE,)}, ("far:20160",), id="not cut off"),
        pytest.param({"members": ("far-pd",)}, ("far-pd",), id="PD member"),
        pytest.param({"tso": TSO_MEMBERS}, ("tso at tso-0:2379",), id="timestamp service"),
        pytest.param({"tso": TSO_MEMBERS, "domain": ""}, (), id="one server beside a timestamp service"),
        pytest.param(
            {"tso": TSO_MEMBERS, "domain": "", "peers": (Role.PD,)}, ("tso at tso-0:2379",), id="timestamps not cut off"
        ),
        pytest.param({"tso": PdResponse("pd0", 200)}, (), id="no registered microservice"),
        pytest.param({"tso": PdResponse("pd0", 500)}, ("any PD microservice that PD failed to list",), id="PD error"),
        pytest.param({"sql": ["tidb0:4000", "far:4000"]}, ("far:4000",), id="TiDB server"),
        pytest.param({"sql": ["10.0.0.1:4000"]}, (), id="TiDB server with another address"),
        pytest.param({"sql": PlatformError("timeout")}, ("any TiDB server that PD failed to list",), id="no list"),
    ],
)
async def test_left_out_servers(options: dict[str, Any], names: tuple[str, ...]) -> None:
    assert await find(**options) == names
