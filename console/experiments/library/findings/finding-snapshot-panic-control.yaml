title: "Control: snapshot catch-up with free space"
description: >-
  Control for finding-snapshot-panic: the same settings and downtime, with space for snapshots.
tags: [tikv, finding]
method:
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
    target_component: tikv2
    hypothesis: >-
      When a replica has fallen behind the log of its leader, the system should send it a snapshot, and keep every
      store running.
    environment: test
    blast_radius: {max_targets: 1}
    baseline_s: 5
    duration: 45
    steady_state: {latency_ms: 1000}
    canary: false
    consistency: true
    rollback_plan:
      - revert the injections and verify them
    success_criteria:
      - "violations = 0"
