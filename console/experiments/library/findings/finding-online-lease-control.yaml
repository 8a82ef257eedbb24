title: "Control: short lease set at startup"
description: >-
  Control for finding-online-lease: the same partition, with the same lease set before the store starts.
tags: [tikv, finding]
method:
  - type: action
    name: partition-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: isolate-peers, target: tikv0, duration: 18}
    pauses: {before: 12}  # longer than any lease that was granted before the change
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: db-failure
    lab:
      stores: 3
      set:
        - raftstore.hibernate-regions=false
        - tikv1:raftstore.raft-base-tick-interval=200ms
        - tikv1:raftstore.raft-store-max-leader-lease=1800ms
        - tikv2:raftstore.raft-base-tick-interval=200ms
        - tikv2:raftstore.raft-store-max-leader-lease=1800ms
        - tikv0:raftstore.raft-store-max-leader-lease=1800ms
    target_component: tikv0
    hypothesis: >-
      When a store is partitioned from the other stores, the system should serve no stale reads.
    environment: test
    blast_radius: {max_targets: 1}
    baseline_s: 5
    duration: 18
    steady_state: {latency_ms: 1000}
    canary: false
    consistency: true
    rollback_plan:
      - revert the injections and verify them
    success_criteria:
      - "violations = 0"
