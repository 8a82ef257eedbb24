"""The reasons for which fields of other tools are not converted, and the values with which that changes nothing."""

from __future__ import annotations

NO_COUNTERPART = "it has no counterpart here and is left out"
IN_TURN = "only one target may have a fault at a time, so these run one after the other"
RUNS_ONCE = "an experiment runs once; Schedules in docs/experiments.md shows how to repeat it"
BY_ROLE = "targets are chosen by role here; to choose one, write its name as `target`"
CHOOSE_NAMESPACE = "choose the namespace with `--kube --namespace NAME` when you run the experiment"
_FIELDS_BY_REASON = {
    CHOOSE_NAMESPACE: "namespace namespaces appns",
    BY_ROLE: "annotationSelectors podPhaseSelectors labelSelectors expressionSelectors fieldSelectors applabel names",
    "to choose by host, write `target: host:NAME`": "nodes nodeSelectors NODE_LABEL",
    "choose the cluster with `--kube CONTEXT` when you run the experiment": "remoteCluster",
    "each packet is chosen by itself here": "correlation gap CORRELATION",
    "the fault affects all connections of its target": "device targetDevice externalTargets target NETWORK_INTERFACE "
    "DESTINATION_IPS DESTINATION_HOSTS DESTINATION_PORTS SOURCE_PORTS POD_SELECTOR NAMESPACE_SELECTOR PORTS",
    "the fault affects what its target sends": "direction",
    "packets are dropped in both directions": "POLICY_TYPES",
    "the fault affects the container of TiKV or PD": "containerNames TARGET_CONTAINER",
    "every write to the data volume is affected": "path methods percent volumePath VOLUME_MOUNT_PATH",
    "every name fails": "patterns TARGET_HOSTNAMES",
    "the console sizes the token bucket itself": "limit buffer peakrate minburst BURST LIMIT MIN_BURST PEAK_RATE",
    "each busy loop uses a whole core": "load CPU_LOAD",
    "stress-ng is not used here; `cpu-stress` and `memory` are the faults like it": "options stressngStressors",
    "set the container's limit with `megabytes`": "size MEMORY_CONSUMPTION",
    "only the time of day is shifted": "clockIds",
    "the intervals are even here": "RANDOMNESS",
    "it happens once": "CHAOS_INTERVAL",
    "the experiment injects its faults whenever it is run": "engineState experiment.chaos-mesh.org/pause",
    "every connection is affected": "toxicity",
    "the fault affects what its target sends, not what it receives": "stream",
}
REASON_BY_FIELD = {name: reason for reason, names in _FIELDS_BY_REASON.items() for name in names.split()}
NEUTRAL_VALUES: dict[str, tuple[str, ...]] = {  # as texts in lower case
    **dict.fromkeys(("correlation", "CORRELATION", "gap", "gracePeriod", "oomScoreAdj"), ("0",)),
    **dict.fromkeys(("load", "CPU_LOAD", "percent"), ("100",)),
    **dict.fromkeys(("device", "targetDevice", "NETWORK_INTERFACE"), ("eth0",)),
    **dict.fromkeys(("RANDOMNESS", "annotationCheck", "abortWithStatusCheck"), ("false",)),
    **dict.fromkeys(("DEFAULT_HEALTH_CHECK", "defaultHealthCheck", "experiment.chaos-mesh.org/pause"), ("false",)),
    "jitter": ("0", "0ms", "0s"),
    "direction": ("to",),
    "volumePath": ("/data", "/var/lib/tikv", "/var/lib/pd"),
    "clockIds": ("['clock_realtime']",),
    "podPhaseSelectors": ("['running']",),
    "concurrencyPolicy": ("forbid",),
    "engineState": ("active",),
    "appkind": ("statefulset",),
    "kind": ("statefulset",),
    "POLICY_TYPES": ("all",),
    "toxicity": ("1", "1.0"),
    "stream": ("downstream",),
    "enabled": ("true",),
}
