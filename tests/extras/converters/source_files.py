"""Builds the files of other chaos tools and converts them."""

from pathlib import Path
from typing import Any

import yaml

from console.experiments.parser import parse_document
from console.experiments.validation import check_experiment
from console.extras.converters.importer import import_file
from console.model.experiment import Experiment

STORES = {"selector": {"labelSelectors": {"app.kubernetes.io/component": "tikv"}}, "mode": "one"}


def build_chaos(kind: str, name: str = "mine", **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def build_engine(experiment: str, label: str = "app=tikv", **variables: str) -> dict[str, Any]:
    env = [{"name": name, "value": value} for name, value in variables.items()]
    entry = {"name": experiment, "spec": {"components": {"env": env}}}
    spec = {"appinfo": {"applabel": label}, "engineState": "active", "experiments": [entry]}
    return {"apiVersion": "litmuschaos.io/v1alpha1", "kind": "ChaosEngine", "metadata": {"name": "mine"}, "spec": spec}


def build_proxy(*toxics: dict[str, Any], upstream: str = "tikv1:20160", **more: Any) -> dict[str, Any]:
    return {"name": "p", "listen": "127.0.0.1:1", "upstream": upstream, "toxics": list(toxics), **more}


_KILL = {**STORES, "action": "pod-kill"}
FILES_OF_OTHER_TOOLS = [  # that fuzzing changes
    build_chaos("NetworkChaos", **STORES, action="netem", delay={"latency": "9ms"}, loss={"loss": "5"}, duration="9s"),
    build_chaos("IOChaos", **STORES, action="latency", delay="10ms", percent=50, volumePath="/data"),
    build_chaos("Workflow", entry="a", templates=[
        {"name": "a", "templateType": "Serial", "children": ["b", "a"]},
        {"name": "b", "templateType": "Schedule", "deadline": "20s",
         "schedule": {"schedule": "@every 5s", "type": "PodChaos", "podChaos": _KILL}},
    ]),
    build_engine("pod-delete", TOTAL_CHAOS_DURATION="30", CHAOS_INTERVAL="10", PODS_AFFECTED_PERC="100"),
    [build_proxy({"type": "latency", "toxicity": 0.5, "attributes": {"latency": 100, "jitter": 5}})],
]  # fmt: skip


def convert(folder: Path, *documents: Any) -> tuple[Experiment, list[str]]:
    """Import the documents as one file. Return the experiment, which must be valid, and the differences."""
    path = folder / "theirs.yaml"
    path.write_text(yaml.safe_dump_all(documents, sort_keys=False))
    text, lines = import_file(path)
    experiment = check_experiment(parse_document(text.encode(), "ours.yaml"))
    assert isinstance(experiment, Experiment), experiment
    return experiment, [line.removeprefix(f"{path}:") for line in lines]
