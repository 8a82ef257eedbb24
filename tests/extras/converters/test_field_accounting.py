"""Test that an import accounts for every field: changing one changes the draft or its differences.

An import turns a file for Chaos Mesh (`build_chaos`), Litmus (`build_engine`) or Toxiproxy (`build_proxy`) into a draft
experiment, which is empty if nothing could be converted. Its "differences" are warnings about what was not preserved.
The target "random" is any store or PD member, and "random:ROLE" is one instance of that role.
"""

import copy
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from console.experiments.parser import FileDocument, ReadingError
from console.extras.converters.importer import convert_documents, import_file

from .source_files import STORES, build_chaos, build_engine, build_proxy, convert

COMPONENT = "app.kubernetes.io/component"
SELECTORS = [
    {"labelSelectors": {COMPONENT: "tikv", "app.kubernetes.io/instance": "basic", "zone": "a"}, "namespaces": ["db"]},
    {"expressionSelectors": [{"key": COMPONENT, "operator": "NotIn", "values": ["pd"]}], "nodes": ["n1"]},
    {"expressionSelectors": [{"key": COMPONENT, "operator": "In", "values": ["pd", "tidb"]}]},
    {"pods": {"db": ["basic-tikv-1", "basic-tikv-2"]}, "labelSelectors": {"app": "pd"}},
    {"fieldSelectors": {"metadata.name": "basic-pd-0"}, "annotationSelectors": {"a": "b"}, "nodeSelectors": {"c": "d"}},
]
MODES = [{"mode": "one"}, {"mode": "one", "value": "3"}, {"mode": "fixed", "value": "2"}]
PD_SIDE = {"mode": "all", "selector": {"labelSelectors": {COMPONENT: "pd"}}}
CHAOS_SPECS: list[tuple[str, dict[str, Any]]] = [
    ("PodChaos", {"action": "pod-kill", "gracePeriod": 5}),
    ("PodChaos", {"action": "container-kill", "gracePeriod": 5, "containerNames": ["log"], "remoteCluster": "far"}),
    ("NetworkChaos", {"action": "netem", "delay": {"latency": "9ms", "jitter": "2ms", "correlation": "5"},
                      "loss": {"loss": "5"}, "corrupt": {"corrupt": "2"}, "rate": {"rate": "1mbit"}, "device": "eth1"}),
    ("NetworkChaos", {"action": "delay", "direction": "from", "target": PD_SIDE, "duplicate": {"duplicate": "3"},
                      "delay": {"latency": "9ms", "jitter": "2ms", "reorder": {"reorder": "4", "gap": 2}}}),
    ("NetworkChaos", {"action": "bandwidth", "bandwidth": {"rate": "1mbps", "limit": 9, "buffer": 8, "peakrate": 7}}),
    ("NetworkChaos", {"action": "partition", "direction": "to", "target": PD_SIDE, "externalTargets": ["a.example"]}),
    ("StressChaos", {"stressors": {"cpu": {"workers": 2, "load": 100}, "memory": {"workers": 2, "size": "1GB"}}}),
    ("IOChaos", {"action": "latency", "delay": "9ms", "percent": 100, "volumePath": "/data", "methods": ["read"]}),
    ("IOChaos", {"action": "fault", "errno": 28, "path": "/data/db/*", "delay": "9ms"}),
    ("DNSChaos", {"action": "error", "patterns": ["pd*"]}),
    ("TimeChaos", {"timeOffset": "-5m", "clockIds": ["CLOCK_REALTIME"]}),
]  # fmt: skip
LITMUS_VARIABLES = {
    "pod-delete": {"FORCE": "false", "CHAOS_INTERVAL": "10", "RANDOMNESS": "false"},
    "container-kill": {"SIGNAL": "SIGKILL", "CHAOS_INTERVAL": "10", "TARGET_CONTAINER": "tikv"},
    "pod-network-latency": {"NETWORK_LATENCY": "90", "JITTER": "4", "CHAOS_INTERVAL": "5", "NETWORK_INTERFACE": "eth0"},
    "pod-network-loss": {"NETWORK_PACKET_LOSS_PERCENTAGE": "9", "DESTINATION_PORTS": "2379", "TARGET_PODS": "a-tikv-0"},
    "pod-network-rate-limit": {"NETWORK_BANDWIDTH": "2mbit", "BURST": "32kb"},
    "pod-network-partition": {"POLICY_TYPES": "all", "PODS_AFFECTED_PERC": "60", "SEQUENCE": "serial"},
    "pod-cpu-hog": {"CPU_CORES": "2", "CPU_LOAD": "100"},
    "pod-memory-hog": {"MEMORY_CONSUMPTION": "500", "NUMBER_OF_WORKERS": "2"},
    "pod-io-stress": {"FILESYSTEM_UTILIZATION_PERCENTAGE": "10", "VOLUME_MOUNT_PATH": "/x"},
    "disk-fill": {"FILL_PERCENTAGE": "80", "EPHEMERAL_STORAGE_MEBIBYTES": "20"},
    "pod-dns-error": {"TARGET_HOSTNAMES": "pd", "MATCH_SCHEME": "exact"},
}
TOXICS = {
    "latency": {"latency": 90, "jitter": 4}, "bandwidth": {"rate": 90}, "timeout": {"timeout": 9},
    "reset_peer": {"timeout": 9},
}  # fmt: skip
FieldPath = tuple[str | int, ...]


def build_files(rng: random.Random) -> Iterator[Any]:
    """Yield a file for each fault of each tool, with a random selector and a random object around it."""
    for kind, fault_fields in CHAOS_SPECS:
        spec = {"selector": rng.choice(SELECTORS), **rng.choice(MODES), **fault_fields}
        embedded = {kind.replace("Chaos", "").lower() + "Chaos": spec}
        templates = [
            {"name": "all", "templateType": "Serial", "deadline": "50s", "children": ["wait", "fault"]},
            {"name": "wait", "templateType": "Suspend", "deadline": "5s"},
            {"name": "fault", "templateType": kind, "deadline": "70s", **embedded},
        ]
        yield rng.choice([
            build_chaos(kind, **spec, duration="40s"),
            build_chaos("Schedule", schedule="@every 5s", type=kind, concurrencyPolicy="Forbid", **embedded),
            build_chaos("Workflow", entry="all", templates=templates),
        ])  # fmt: skip
    for name, variables in LITMUS_VARIABLES.items():
        label = rng.choice(["app=tikv", f"{COMPONENT}!=pd", f"{COMPONENT} in (pd,tikv),zone=a"])
        yield build_engine(name, label, TOTAL_CHAOS_DURATION="30", RAMP_TIME="3", **variables)
    for kind, attributes in TOXICS.items():
        toxic = {"type": kind, "stream": "downstream", "toxicity": 1, "attributes": attributes}
        yield [build_proxy(toxic, enabled=True)]


def list_fields(data: Any, path: FieldPath = ()) -> Iterator[tuple[FieldPath, Any]]:
    yield path, data
    if isinstance(data, (dict, list)):
        children = data.items() if isinstance(data, dict) else enumerate(data)
        for key, value in children:
            yield from list_fields(value, (*path, key))


def convert_changed(data: Any, path: FieldPath, value: Any) -> Any:
    changed = inner = copy.deepcopy(data)
    for key in path[:-1]:
        inner = inner[key]
    inner[path[-1]] = value
    return convert_documents([FileDocument("theirs", changed)])


def change_value(value: Any) -> Any:
    """Return a different valid-looking value: a negated bool, a 50% larger number with its unit, or another word."""
    if isinstance(value, int):
        return not value if isinstance(value, bool) else value * 3 // 2 + 1
    digits = "".join(filter(str.isdecimal, value))
    return value.replace(digits, str(int(digits) * 3 // 2 + 1)) if digits and digits in value else "other"


@pytest.mark.longest
@pytest.mark.parametrize("seed", range(3))
def test_no_field_is_lost_silently(seed: int) -> None:
    for data in build_files(random.Random(seed)):
        original = convert_documents([FileDocument("theirs", data)])
        draft, _ = original
        assert draft, data
        ignored_fields = draft.partition("# No effect on the faults")[2].partition("\n")[0]

        for path, value in list_fields(data):
            if isinstance(value, dict) and path[-1:] != ("metadata",):
                # An unknown key changes the result.
                assert convert_changed(data, (*path, "novelty"), "7") != original, (path, data)
            elif not isinstance(value, (dict, list)) and path != ("apiVersion",):
                # So does another value, unless the draft lists the field as ignored.
                changed = convert_changed(data, path, change_value(value))
                is_ignored = path[-1] in ("name", "listen") and path[-1] in ignored_fields
                assert changed != original or is_ignored, (path, data)


@pytest.mark.parametrize(
    ("label", "target"),
    [
        # A target cannot mix TiDB with other roles, so TiDB is chosen only if no other role matches.
        (f"{COMPONENT}!=pd", "random:store"),
        (f"{COMPONENT} notin (tikv, tidb)", "random:pd"),
        (f"{COMPONENT} in (pd,tikv)", "random"),
        (f"app.kubernetes.io/instance=tikv-lab,{COMPONENT}==pd", "random:pd"),
        (f"app=tikv,{COMPONENT}=pd", "random:pd"),  # The component label takes precedence.
        ("app.kubernetes.io/instance=tikv", "random"),  # `instance` names the cluster, not a role.
        ("statefulset.kubernetes.io/pod-name=tikv-pd-1", "tikv-pd-1"),
        (f"{COMPONENT}=tidb", "random:tidb"),
        (f"app.kubernetes.io/name=tidb-cluster,{COMPONENT}=tidb", "random:tidb"),
        (f"app=tidb,{COMPONENT}=tikv", "random:store"),
        (f"{COMPONENT} notin (pd,tikv)", "random:tidb"),
        (f"{COMPONENT} in (pd,tidb)", "random:pd"),
        ("app=basic-tidb", "random:tidb"),
        ("app.kubernetes.io/managed-by=tidb-operator", "random"),  # Every pod has this label.
        ("statefulset.kubernetes.io/pod-name=basic-tidb-1", "basic-tidb-1"),
        ("statefulset.kubernetes.io/pod-name=tidb-tikv-0", "tidb-tikv-0"),
    ],
)
def test_labels_choose_the_target(label: str, target: str, tmp_path: Path) -> None:
    experiment, _ = convert(tmp_path, build_engine("pod-dns-error", label))
    assert experiment.target == target


def select_role(component: str, mode: str = "one") -> dict[str, Any]:
    return {"mode": mode, "selector": {"labelSelectors": {COMPONENT: component}}}


@pytest.mark.parametrize(
    ("side", "other_side", "kind", "target"),
    [
        (select_role("tidb"), select_role("tikv", "all"), "partition", "random:tidb"),
        (select_role("tidb", "all"), select_role("pd", "all"), "partition", "random:tidb"),
        (select_role("tidb", "all"), select_role("tikv"), "isolate-clients", "random:store"),
        (select_role("tikv"), select_role("tidb", "all"), "isolate-clients", "random:store"),
    ],
)
def test_partitions_with_tidb(side: dict[str, Any], other_side: Any, kind: str, target: str, tmp_path: Path) -> None:
    """TiDB is a store's client, so one store without TiDB is `isolate-clients`. Otherwise TiDB is partitioned."""
    experiment, _ = convert(tmp_path, build_chaos("NetworkChaos", action="partition", **side, target=other_side))
    assert [step.kind for step in experiment.method if step.injects] == [kind]
    assert experiment.target == target


def test_proxy_in_front_of_tidb_targets_tidb(tmp_path: Path) -> None:
    proxy = {**build_proxy({"type": "latency", "attributes": {"latency": 90}}), "upstream": "db:4000"}  # TiDB's port
    experiment, _ = convert(tmp_path, [proxy])
    assert experiment.target == "random:tidb"


def test_fault_that_tidb_lacks_is_not_moved_to_a_store() -> None:
    text, differences = convert_documents(
        [FileDocument("f", build_chaos("TimeChaos", timeOffset="5m", **select_role("tidb")))]
    )
    assert not text
    assert any("clock-skew does not work on TiDB" in line for line in differences)


def test_an_excluded_role_is_never_the_target() -> None:
    text, differences = convert_documents(
        [FileDocument("f", build_engine("pod-delete", f"{COMPONENT} notin (pd,tikv,tidb)"))]
    )
    assert not text
    assert any("excludes every store and PD member" in line for line in differences)


def test_an_outer_deadline_is_shared_by_the_children(tmp_path: Path) -> None:
    templates = [
        {"name": "all", "templateType": "Serial", "deadline": "50s", "children": ["down", "down", "down"]},
        {
            "name": "down",
            "templateType": "PodChaos",
            "deadline": "30s",
            "podChaos": {**STORES, "action": "pod-failure"},
        },
    ]
    experiment, differences = convert(tmp_path, build_chaos("Workflow", entry="all", templates=templates))
    assert [step.duration_s for step in experiment.method if step.injects] == [30, 20]  # Nothing is left for the third.
    assert any("the deadline expires" in line for line in differences)


def test_graceful_pod_delete_becomes_restarts_with_ramp_time(tmp_path: Path) -> None:
    """Pods are deleted at 0s, 20s and 40s, with the default grace period of 30s."""
    variables = {"TOTAL_CHAOS_DURATION": "50", "CHAOS_INTERVAL": "20", "FORCE": "False", "RAMP_TIME": "4"}
    method = convert(tmp_path, build_engine("pod-delete", **variables))[0].method
    assert [(step.kind, step.params) for step in method if step.injects] == [("restart", {"grace": 30})] * 3
    assert (method[0].before_s, method[-1].after_s) == (4, 4)


def test_skipped_concurrent_and_paused_objects_are_reported(tmp_path: Path) -> None:
    dns = build_chaos("DNSChaos", **STORES, duration="9s")
    paused = {**dns, "metadata": {"annotations": {"experiment.chaos-mesh.org/pause": "true"}}}
    _, differences = convert(tmp_path, {"apiVersion": "v1", "kind": "Service"}, None, dns, paused)

    service_note, concurrency_note, pause_note = differences
    assert "Service is skipped" in service_note
    assert "run concurrently" in concurrency_note
    assert "whenever it is run" in pause_note


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        ({"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow"}, r"Workflow \(argoproj.io/v1alpha1\) cannot be"),
        ({"description": "x", "actions": {}}, "its fields: actions, description"),
    ],
)
def test_a_file_of_an_unknown_tool_is_refused(document: Any, expected: str, tmp_path: Path) -> None:
    path = tmp_path / "theirs.yaml"
    path.write_text(yaml.safe_dump(document))
    with pytest.raises(ReadingError, match=expected):
        import_file(path)
