"""Test that modules of one name are one concept seen by two rooms, or are listed here as separate."""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).parent.parent / "console"
NEUTRAL = {"__init__", "__main__"}

# Modules of one concept, and what each room has of it.
SHARED_NAMES: dict[str, str] = {
    "advisor": "who answers questions: the advisor, and what a chat needs of one",
    "tutorial": "the lesson, and its command",
    "drill": "a drill, and its command",
    "advice": "the advisor's answer: as data, kept by storage, shown by its screen",
    "answer": "the model's answer: read by diagnose, given by the simulated endpoint",
    "audit": "the audit log: kept by storage, shown by its command",
    "backup": "the database taken out: done by storage, asked for by its command",
    "base": "what all files of one folder of the screen share; never seen outside that folder",
    "campaign": "a campaign: as data, as a course, as commands",
    "clock": "what time it is: for a session, for the simulated wires",
    "compose": "Compose: driven from outside, and the commands `up` and `down`",
    "containers": "the engine's containers: simulated, and served over its wire",
    "diagnosis": "a diagnosis: as data, as a pane",
    "engine": "what the Docker engine says: folded, simulated",
    "events": "the engine's events: simulated, and served over its wire",
    "experiment": "an experiment: as data, as a run, as commands",
    "helper": "the helper container: what it is asked, what the simulated one does",
    "inject": "injecting: as a command, as a dialog",
    "kpi": "figures beside their targets: computed, and asked for",
    "log": "a log: the console's own, a simulated container's",
    "metrics": "metrics of PD and TiKV: served, folded, and what is detected by them",
    "networks": "the engine's networks: simulated, and served over its wire",
    "pd": "PD: observed, and folded",
    "pd_client": "who asks PD: the console, and the simulated clients",
    "placement": "placement rules and labels: what faults do to them, what the simulated PD answers",
    "period_report": "the report of a period: written, and asked for",
    "ports": "ports: TiKV's and PD's own, the simulated stores', those that the wires listen on",
    "regions": "PD's regions: served, observed, folded, printed by a command, shown by a pane and its screen",
    "search": "words in everything that is kept: asked of the database, its command, its screen",
    "server": "what listens for others: the simulated cluster whole, and each of its wires",
    "services": "what stands around the console: its command, its screen",
    "stream": "pieces as they come: of a diagnosis, of an engine's answer",
    "ticket": "a ticket: as data, as rows of a screen",
    "tickets": "tickets: kept by storage, asked for in a session, and their commands",
    "timeline": "the timeline: kept by the session, shown by its screen",
    "trial": "the failure modes put to the test: as data, as a course, as a screen",
    "views": "what the simulated world looks like over a wire: the engine's, PD's",
    "workload": "the client: simulated, folded, and what is detected by its output",
}
# Two concepts in packages that never meet. A third module needs another name.
SEPARATE_NAMES: dict[str, set[str]] = {
    "app": {"sim/wire/docker", "ui"},  # routes of a wire; the Textual app
    "cluster": {"model", "sim/physics/pd"},  # what was seen of it; what a simulated PD knows of it
    "command": {"experiments/chaostoolkit", "ui/overlays"},  # our command line as a function; the input line
    # a repair's shell commands; programs in simulated containers; the grammar of `:`
    "commands": {"diagnose", "sim/physics/programs", "ui"},
    "keys": {"sim/physics/store", "ui"},  # of records; of the keyboard
    "noise": {"detect", "sim/physics/kernel"},  # which witnesses are in doubt; the simulator's random variation
    "probes": {"cluster", "experiments/chaostoolkit"},  # answers folded; Chaos Toolkit's word for what asks
    "registry": {"faults", "ui/screens"},  # of injections; of screens
    "routes": {"sim/physics/client", "sim/wire/pd"},  # a client's to regions; PD's paths
    "text": {"model", "sim/wire/docker"},  # untrusted text made safe; the engine's wording
}


def map_names(root: Path) -> dict[str, set[str]]:
    """Map the names of modules to the packages that have a module of that name."""
    found = defaultdict[str, set[str]](set)
    for path in root.rglob("*.py"):
        if path.stem not in NEUTRAL:
            found[path.stem].add(path.parent.relative_to(root).as_posix())
    return found


def test_no_name_says_two_things() -> None:
    several = {name: places for name, places in map_names(ROOT).items() if len(places) > 1}
    new = {
        name: sorted(places)
        for name, places in several.items()
        if name not in SHARED_NAMES and name not in SEPARATE_NAMES
    }
    assert not new, f"rename one of these, or say in this file why they are one concept: {new}"
    more = {
        name: sorted(several.get(name, ()))
        for name, places in SEPARATE_NAMES.items()
        if several.get(name, set()) != places
    }
    assert not more, f"these stand apart and may not grow: {more}"
    gone = sorted(set(SHARED_NAMES) - set(several))
    assert not gone, f"no two of these any more, so take them off the list: {gone}"


def test_two_of_a_name_are_seen(tmp_path: Path) -> None:
    for place in ("a", "b/c"):
        (tmp_path / place).mkdir(parents=True)
        (tmp_path / place / "twice.py").touch()
        (tmp_path / place / "__init__.py").touch()
    (tmp_path / "a" / "once.py").touch()
    assert map_names(tmp_path) == {"twice": {"a", "b/c"}, "once": {"a"}}
