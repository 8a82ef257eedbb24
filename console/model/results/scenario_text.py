"""Says what each scenario of a test does, for a reader who knows neither the console nor TiDB."""

from console.model.session.tasks import Task

OTHER_LOCATION_SUFFIX = "-other"  # Names a scenario's repeat on a second host or zone.
_STORE = "One storage server (TiKV)"
_PD = "The cluster's coordinator (PD leader)"
_TIDB = "One SQL server (TiDB)"
_KILL = "is killed, as in a crash."
_PAUSE = "is frozen: its connections stay open, but it does not respond."
_PARTITION = "loses its network connection."
_DISK_HANG = "keeps running, but its disk stops responding."
_SHARED = {
    "store-kill": f"{_STORE} {_KILL}",
    "store-pause": f"{_STORE} {_PAUSE}",
    "store-partition": f"{_STORE} {_PARTITION}",
    "pd-leader-kill": f"{_PD} {_KILL}",
    "pd-leader-pause": f"{_PD} {_PAUSE}",
    "pd-leader-partition": f"{_PD} {_PARTITION}",
    "tidb-kill": f"{_TIDB} {_KILL}",
    "tidb-pause": f"{_TIDB} {_PAUSE}",
    "tidb-partition": f"{_TIDB} {_PARTITION}",
    "rolling-restart": "All servers restart one at a time, as in an upgrade.",
}
# Every scenario that a full test runs.
SCENARIO_TEXTS = {
    Task.CLUSTER_TEST: {
        **_SHARED,
        "store-disk-hang": f"{_STORE} {_DISK_HANG}",
        "pd-leader-disk-hang": f"{_PD} {_DISK_HANG}",
        "host-kill": "All servers on one host are killed together.",
        "zone-kill": "All servers in one availability zone are killed together.",
        "zone-partition": "One availability zone loses its network connection to the others.",
    },
    Task.APP_TEST: {
        **_SHARED,
        "cluster-restart": "The whole cluster is stopped, and started again.",
        "tidb-restart": f"{_TIDB} is restarted gracefully.",
        "pd-leader-transfer": f"{_PD} hands its role to another server.",
    },
}


def describe_scenario(task: Task, name: str) -> str:
    """Return a sentence, or an empty string for an unknown scenario."""
    if name == "maintenance":
        return "A maintenance command, such as an upgrade, runs instead of a fault."
    text = SCENARIO_TEXTS[task].get(name.removesuffix(OTHER_LOCATION_SUFFIX), "")
    return f"{text} This repeats the scenario in another location." if name.endswith(OTHER_LOCATION_SUFFIX) else text
