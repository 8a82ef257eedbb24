"""Test that files of Chaos Mesh, LitmusChaos and Toxiproxy become experiments, and that no difference is silent.

`convert` returns the experiment and its "differences": one `LINE: FIELD: MESSAGE` warning for anything not preserved.
`STORES` and the Litmus `build_engine` select one TiKV pod, and `build_proxy` forwards to tikv1:20160 by default.
Converted rates are in kbit/s, and `direction` is 0 for inbound, 1 for outbound and 2 for both.
"""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from console.experiments.parser import OtherToolError, parse_document, read_document
from console.experiments.validation import check_experiment
from console.extras.converters.importer import import_file
from console.model.experiment import Experiment, Step

from .source_files import STORES, build_chaos, build_engine, build_proxy, convert


def convert_single(folder: Path, *documents: Any) -> Step:
    """Return the only fault of a file that is converted without any difference."""
    experiment, differences = convert(folder, *documents)
    assert differences == []
    (step,) = experiment.method
    return step


@pytest.mark.parametrize(
    ("kind", "spec", "fault", "params"),
    [
        ("PodChaos", {"action": "pod-failure"}, "kill", {}),
        ("PodChaos", {"action": "container-kill"}, "restart", {"grace": 0}),
        ("TimeChaos", {"timeOffset": "-1m30s500ns"}, "clock-skew", {"offset": -90}),
        # As in tc, "bps" means bytes per second.
        ("NetworkChaos", {"action": "netem", "rate": {"rate": "2Mbps"}}, "bandwidth", {"rate": 16000}),
        ("NetworkChaos", {"action": "delay", "delay": {"latency": "90ms"}}, "latency", {"delay": 90, "jitter": 0}),
        (
            "NetworkChaos",
            {"action": "delay", "delay": {"latency": "20ms", "reorder": {"reorder": "40"}}},
            "reorder",
            {"delay": 20, "percent": 40},
        ),
        (
            "NetworkChaos",
            {"action": "loss", "loss": {"loss": "25"}, "direction": "both"},
            "loss",
            {"percent": 25, "direction": 2},
        ),
        ("NetworkChaos", {"action": "corrupt", "corrupt": {"corrupt": "4"}}, "corrupt", {"percent": 4}),
        ("NetworkChaos", {"action": "bandwidth", "bandwidth": {"rate": "100kbps"}}, "bandwidth", {"rate": 800}),
        ("NetworkChaos", {"action": "bandwidth", "bandwidth": {"rate": "1mbit"}}, "bandwidth", {"rate": 1000}),
        ("NetworkChaos", {"action": "partition", "direction": "both"}, "partition", {}),
        ("StressChaos", {"stressors": {"cpu": {"workers": 3, "load": 100}}}, "cpu-stress", {"workers": 3}),
        ("IOChaos", {"action": "fault", "errno": 28, "volumePath": "/data"}, "disk-full", {}),  # ENOSPC
        ("DNSChaos", {"action": "error"}, "dns", {}),
    ],
    ids=lambda value: str(value)[:40],
)
def test_chaos_mesh_faults_are_converted(
    kind: str, spec: dict[str, Any], fault: str, params: dict[str, float], tmp_path: Path
) -> None:
    step = convert_single(tmp_path, build_chaos(kind, **STORES, **spec, duration="1m30s"))

    assert step.kind == fault
    assert step.target == "random:store"
    assert step.duration_s == 90
    assert step.params == params


@pytest.mark.parametrize(
    ("other_role", "direction", "fault", "params"),
    [
        ("pd", "both", "isolate-pd", {}),
        ("go-ycsb", "both", "isolate-clients", {}),
        ("tikv", "both", "isolate-peers", {}),
        ("tikv", "to", "one-way", {"direction": 1}),
        ("tikv", "from", "one-way", {"direction": 0}),
    ],
)
def test_partition_is_converted_by_role_and_direction(
    other_role: str, direction: str, fault: str, params: dict[str, float], tmp_path: Path
) -> None:
    target = {"selector": {"labelSelectors": {"app": other_role}}, "mode": "all"}
    spec = {**STORES, "action": "partition", "direction": direction, "target": target, "duration": "10s"}
    step = convert_single(tmp_path, build_chaos("NetworkChaos", **spec))
    assert (step.kind, step.params) == (fault, params)


@pytest.mark.parametrize(
    ("label", "mode", "value", "target", "suggested_targets", "warns_of_rounding"),
    [
        ("tikv", "one", "", "random:store", [], False),
        ("pd", "fixed", "1", "random:pd", [], False),
        ("tikv", "fixed-percent", "40", "40%", [], True),  # Up to 50% is still one of three stores.
        ("tikv", "all", "", "random:store", ["all-stores"], False),
        ("pd", "fixed", "2", "random:pd", ["random:pd:2"], False),
        ("tikv", "random-max-percent", "100", "random:store", ["100%"], True),
        ("pd", "fixed-percent", "40", "random:pd", ["all-pd"], False),  # Percentages apply only to stores.
    ],
)
def test_an_experiment_begins_with_one_target(
    label: str,
    mode: str,
    value: str,
    target: str,
    suggested_targets: list[str],
    warns_of_rounding: bool,
    tmp_path: Path,
) -> None:
    """Multiple targets require a confirmed run with one, so the original selection is only suggested."""
    spec = {"selector": {"labelSelectors": {"app": label}}, "mode": mode, "value": value, "action": "container-kill"}
    experiment, differences = convert(tmp_path, build_chaos("PodChaos", **spec))
    assert experiment.target == target
    assert experiment.max_targets == 1

    mode_notes = [line for line in differences if "spec/mode" in line]
    for note, suggested in zip(mode_notes, suggested_targets, strict=True):
        assert f"`target: {suggested}`" in note
    assert any("rounded down" in line for line in differences) is warns_of_rounding


def test_unconverted_fields_are_reported_with_line_numbers(tmp_path: Path) -> None:
    selector = {"namespaces": ["db"], "labelSelectors": {"app": "shop"}, "nodes": ["a"]}
    delay = {"latency": "5s", "correlation": "25"}
    spec = {"action": "delay", "mode": "one", "selector": selector, "delay": delay, "device": "eth1", "novelty": 1}
    _, differences = convert(tmp_path, build_chaos("NetworkChaos", **spec))

    assert differences == [
        "9: spec/selector/namespaces: ['db']: choose the namespace with `--kube --namespace NAME` when you run the "
        "experiment",
        "12: spec/selector/labelSelectors/app: `app in (shop)` is not part of a TiKV cluster; targeting any store "
        "or PD member instead",
        "13: spec/selector/nodes: ['a']: to select by host, set `target: host:NAME`",
        "15: spec/delay: the original fault has no time limit; reverting after 60s",
        "16: spec/delay/latency: delay = 5000ms is outside 1 to 2000ms; using 2000",
        "17: spec/delay/correlation: '25': packets are selected independently",
        "18: spec/device: 'eth1': the fault affects all connections of its target",
        "19: spec/novelty: 1: unsupported and skipped",
    ]


@pytest.mark.thorough
def test_workflow_is_converted_to_ordered_steps(tmp_path: Path) -> None:
    kill = {**STORES, "action": "pod-kill"}
    templates = [
        {"name": "all", "templateType": "Serial", "children": ["cpu", "wait", "kills", "check", "gone", "all"]},
        {"name": "wait", "templateType": "Suspend", "deadline": "7s"},
        {"name": "kills", "templateType": "Schedule", "deadline": "20s",
         "schedule": {"schedule": "@every 5s", "type": "PodChaos", "podChaos": kill}},
        {"name": "check", "templateType": "StatusCheck", "statusCheck": {}},
        {"name": "cpu", "templateType": "StressChaos", "deadline": "9s",
         "stressChaos": {**STORES, "stressors": {"cpu": {"workers": 1}}}},
    ]  # fmt: skip
    experiment, differences = convert(tmp_path, build_chaos("Workflow", entry="all", templates=templates))

    stress, revert, kills = experiment.method[:3]
    assert stress.kind == "cpu-stress"
    assert stress.duration_s == 9
    assert stress.after_s == 9
    assert revert.reverts, "the first fault is gone before the second begins"
    assert kills.kind == "crash-loop"
    assert kills.params == {"times": 4, "every": 5}
    assert kills.before_s == 7
    assert kills.after_s == 5, "the injection blocks until the last kill, so one interval remains"
    assert any("StatusCheck" in line for line in differences)
    assert any("'gone' is skipped: template not found" in line for line in differences)
    assert any("is skipped: there are more than" in line for line in differences), "recursion is bounded"


def test_a_schedule_runs_once_and_says_how_to_repeat_it(tmp_path: Path) -> None:
    failure = {**STORES, "action": "pod-failure", "duration": "9s"}
    spec = {"schedule": "0 3 * * *", "type": "PodChaos", "podChaos": failure}
    experiment, differences = convert(tmp_path, build_chaos("Schedule", **spec))

    assert [step.kind for step in experiment.method] == ["kill"]
    assert [line.partition(":")[2] for line in differences] == [
        " spec/schedule: '0 3 * * *': an experiment runs once; docs/experiments.md shows how to schedule it"
    ]


@pytest.mark.parametrize(
    ("name", "variables", "fault", "params", "duration_s"),
    [
        ("container-kill", {"TOTAL_CHAOS_DURATION": "30", "CHAOS_INTERVAL": "10"}, "crash-loop",
         {"times": 3, "every": 10}, 60),  # A crash loop gets a 30s margin.
        ("pod-network-latency", {"NETWORK_LATENCY": "300", "TOTAL_CHAOS_DURATION": "30"}, "latency",
         {"delay": 300, "jitter": 0}, 30),
        ("pod-network-rate-limit", {"NETWORK_BANDWIDTH": "2mbit", "TOTAL_CHAOS_DURATION": "30"}, "bandwidth",
         {"rate": 2000}, 30),
        ("disk-fill", {"EPHEMERAL_STORAGE_MEBIBYTES": "200", "TOTAL_CHAOS_DURATION": "30"}, "disk-full",
         {"megabytes": 200}, 30),
        ("pod-dns-error", {"TOTAL_CHAOS_DURATION": "30", "SOCKET_PATH": "/run/x.sock"}, "dns", {}, 30),
    ],
    ids=lambda value: str(value)[:40],
)  # fmt: skip
def test_litmus_faults_are_converted(
    name: str, variables: dict[str, str], fault: str, params: dict[str, float], duration_s: int, tmp_path: Path
) -> None:
    step = convert_single(tmp_path, build_engine(name, **variables))

    assert step.kind == fault
    assert step.target == "random:store"
    assert step.params == params
    assert step.duration_s == duration_s


def test_litmus_experiment_provides_defaults_for_chaos_engine(tmp_path: Path) -> None:
    env = [{"name": "CPU_CORES", "value": "4"}, {"name": "TOTAL_CHAOS_DURATION", "value": "60"}]
    definition = {
        "apiVersion": "litmuschaos.io/v1alpha1",
        "kind": "ChaosExperiment",
        "metadata": {"name": "pod-cpu-hog"},
        "spec": {"definition": {"env": env}},
    }
    step = convert_single(tmp_path, definition, build_engine("pod-cpu-hog", TOTAL_CHAOS_DURATION="20"))

    assert step.duration_s == 20
    assert step.params == {"workers": 4}

    # The definition alone is converted too.
    step = convert_single(tmp_path, definition)
    assert (step.target, step.duration_s) == ("random", 60), "without an engine, there is no selector"


@pytest.mark.parametrize("form", ["list", "mapping", "answer", "single"])
def test_proxies_are_converted_in_every_form(form: str, tmp_path: Path) -> None:
    """Toxiproxy rates are in kB/s, so 100 becomes 800 kbit/s."""
    proxy = build_proxy({"type": "bandwidth", "attributes": {"rate": 100}}, {"type": "slicer", "attributes": {}})
    forms = {"list": [proxy], "mapping": {"p": proxy}, "answer": {"proxies": [proxy]}, "single": proxy}
    path = tmp_path / "toxics.json"
    path.write_text(json.dumps(forms[form], indent=1))
    text, differences = import_file(path)
    experiment = check_experiment(parse_document(text.encode(), "ours.yaml"))

    assert isinstance(experiment, Experiment)
    assert [(s.kind, s.target, s.params) for s in experiment.method] == [("bandwidth", "random:store", {"rate": 800})]
    assert len(differences) == 3  # the upstream, the missing time limit and the slicer
    assert "set `target: tikv1`" in differences[0], "the file names a component, which may not be here"
    assert "no equivalent fault for slicer" in differences[2]


def test_proxy_faults_become_their_effect_on_clients(tmp_path: Path) -> None:
    """The disabled proxy and its timeout toxic each become one fault. Port 2379 identifies the upstream as PD."""
    timeout = {"type": "timeout", "stream": "upstream", "toxicity": 0.5, "attributes": {"timeout": 0}}
    experiment, differences = convert(tmp_path, [build_proxy(timeout, upstream="db:2379", enabled=False)])
    assert [(s.kind, s.target) for s in experiment.method if s.injects] == [("isolate-clients", "random:pd")] * 2

    reported_fields = {line.split(": ")[1] for line in differences}
    # "0" is the proxy. It and its toxic are reported as a whole, because neither has a time limit.
    assert reported_fields == {"0", "0/enabled", "0/upstream", "0/toxics/0", "0/toxics/0/toxicity", "0/toxics/0/stream"}


def test_unconvertible_file_reports_reason(tmp_path: Path) -> None:
    path = tmp_path / "kernel.yaml"
    path.write_text(yaml.safe_dump(build_chaos("KernelChaos", **STORES)))
    text, differences = import_file(path)

    assert text == ""

    message = "no equivalent fault for KernelChaos; see `chaos-console faults`"
    assert differences == [f"{path}:5: spec: {message}"]


@pytest.mark.parametrize(
    ("document", "name"),
    [
        (build_chaos("PodChaos"), "Chaos Mesh (PodChaos)"),
        ({"apiVersion": "v1", "kind": "List", "items": [build_engine("pod-delete")]}, "LitmusChaos (ChaosEngine)"),
        ([build_proxy()], "Toxiproxy"),
    ],
    ids=["Chaos Mesh", "a list of Kubernetes", "Toxiproxy"],
)
def test_foreign_file_read_as_an_experiment_gets_a_conversion_hint(document: Any, name: str, tmp_path: Path) -> None:
    path = tmp_path / "their file.yaml"
    path.write_text(yaml.safe_dump(document))
    with pytest.raises(OtherToolError) as caught:
        read_document(path)
    assert str(caught.value) == (
        f"{path}: this file is for {name}, not an experiment for Chaos Console; convert it with "
        f"`chaos-console experiment import '{path}' --out NEW.yaml`"
    )
