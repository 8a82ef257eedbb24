"""Test scratch lab specs: settings and validation.

A setting is `[SERVER:]KEY=VALUE`. SERVER is a name such as `pd1` or a role such as `pd`, and defaults to all stores.
Experiment files may be untrusted, so a setting must not point a server at paths or hosts outside the lab.
"""

import tomllib

import pytest

from console.model.scratch import ScratchSpec, ScratchSpecError, parse_lab_block


def test_server_settings_override_role_settings() -> None:
    spec = ScratchSpec(
        stores=2, settings=("tikv0:raftstore.a=50s", "raftstore.a=7", 'pd:x.y=["a", 1]', "pd1:lease=true")
    )
    spec.check()
    configs = {name: tomllib.loads(spec.format_config(name)) for name in spec.server_names}

    assert [configs[name]["raftstore"]["a"] for name in spec.store_names] == ["50s", 7]  # tikv0, tikv1
    assert "lease" not in configs["pd0"]
    assert configs["pd1"]["lease"] is True
    assert configs["pd2"]["x"]["y"] == ["a", 1]
    assert configs["pd2"]["replication"]["max-replicas"] == 2  # one per store


@pytest.mark.parametrize(
    ("block", "message"),
    [
        ({"stores": 0}, "1 to 9 stores"),
        ({"stores": "3"}, "must be an integer"),
        ({"tidb": True}, "tidb must be an integer"),
        ({"tidb": -1}, "0 to 9 TiDB servers"),
        ({"stores": 2, "zones": 3}, "every zone needs a store"),
        *(({"tidb": 1, "set": [f"tidb:{key}=x"]}, "its own paths") for key in ("socket", "instance.plugin_load")),
        ({"store": 3}, "expected a mapping"),  # a misspelled key
        ({"version": "../../bin"}, "invalid version"),
        ({"set": "a=1"}, "must be a list of"),
        ({"set": ["a"]}, "invalid setting"),
        ({"set": ["a=1\n[security]"]}, "invalid setting"),  # TOML injection
        ({"set": ["tikv3:a=1"]}, "unknown server 'tikv3'"),  # the default stores are tikv0 to tikv2
        ({"set": ["storage=1"]}, "as a value and as a table"),  # the lab's defaults have a [storage] table
        ({"set": ['storage={data-dir = "/srv"}']}, "must be a number"),  # an inline table could hide a path
        # Keys that name a path or an address, then values that look like one.
        *(({"set": [f"{key}=x"]}, "its own paths") for key in ("raft-engine.dir", "pd.endpoints", "pd:join")),
        *(({"set": [f"{key}=x"]}, "its own paths") for key in ("titan.dirname", "a.plugin-directory", "a.wal_dir")),
        *(({"set": [f"a.b={value}"]}, "its own paths") for value in ("/srv", '["\\u002fsrv"]', "..", "db1:2379")),
    ],
)
def test_invalid_lab_spec_is_rejected(block: dict[str, object], message: str) -> None:
    with pytest.raises(ScratchSpecError, match=message):
        parse_lab_block(block)


def test_zones_are_assigned_in_turn_unless_a_setting_overrides_them() -> None:
    spec = parse_lab_block({"stores": 4, "tidb": 2, "zones": 3, "set": ["pd1:labels.zone=a"]})
    configs = {name: tomllib.loads(spec.format_config(name)) for name in spec.server_names}
    zones = [config.get("server", config)["labels"]["zone"] for config in configs.values()]  # TiKV uses [server.labels]

    assert zones[:3] == ["a", "a", "c"]  # PD; pd1 would otherwise be in b
    assert zones[3:7] == ["a", "b", "c", "a"]  # TiKV
    assert zones[7:] == ["a", "b"]  # TiDB
    assert zones == [spec.find_zone(name) for name in spec.server_names]
    assert configs["pd1"]["replication"]["location-labels"] == ["zone"]
    assert configs["tidb0"]["enable-telemetry"] is False


def test_servers_keep_their_other_location_labels() -> None:
    spec = ScratchSpec(zones=3, settings=("pd0:labels.dc=east", "tikv0:server.labels.dc=west"))
    assert spec.find_labels("pd0") == {"zone": "a", "dc": "east"}
    assert spec.find_labels("tikv0") == {"zone": "a", "dc": "west"}


def test_default_store_count_covers_every_zone() -> None:
    assert parse_lab_block({"zones": 5}).stores == 5


@pytest.mark.parametrize("server", ["pd0", "tikv0", "tidb0"])
def test_servers_have_no_zone_by_default(server: str) -> None:
    assert "zone" not in ScratchSpec(tidb=1).format_config(server)


def test_label_may_look_like_a_path() -> None:
    """Neither setting raises: labels are exempt from the path check, and `max-open-files` names no file."""
    parse_lab_block({"set": ["server.labels.host=rack/7", "rocksdb.max-open-files=100"]})


def test_stored_setting_with_external_path_is_dropped() -> None:
    """A lab saved by an earlier version may have settings that are now rejected."""
    stored = ScratchSpec(settings=("rocksdb.titan.dirname=/srv", "rocksdb.titan.enabled=true"))
    assert tomllib.loads(stored.format_config("tikv0"))["rocksdb"]["titan"] == {"enabled": True}
