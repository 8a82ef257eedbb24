title: "Store panic on a full snapshot directory"
description: >-
  Open bug https://github.com/tikv/tikv/issues/18406. A store returns after its leaders have truncated the log it
  needs. One leader fails to write the snapshot and panics after five attempts. The setting only shortens the
  required downtime. The run is expected to be rejected.
tags: [tikv, finding]
method:
  - type: action
    name: fill-snapshot-directory
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: snapshots-full, target: tikv0, duration: 300}
  - type: action
    name: take-store-down
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: kill, target: tikv2, duration: 60}
    pauses: {after: 15}
  - type: action
    name: restart-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: revert
      arguments: {kind: kill}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: db-failure
    lab:
      stores: 3
      set:
        - raftstore.raft-log-gc-count-limit=20
    target_component: tikv0
    hypothesis: >-
      When a store cannot write a snapshot for a replica that has fallen behind, the system should keep that store
      running.
    environment: test
    blast_radius: {max_targets: 2}
    baseline_s: 5
    duration: 45
    steady_state: {latency_ms: 1000}
    canary: false
    consistency: true
    rollback_plan:
      - revert the injections and verify them
    success_criteria:
      - "violations = 0"
