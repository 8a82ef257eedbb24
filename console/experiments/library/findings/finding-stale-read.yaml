title: "Stale reads with a long leader lease"
description: >-
  A risk from two documented settings. A store validates its lease only against its own election timeout. With both
  raised on one store, the others elect a new leader while the old one still serves reads. Hibernation is disabled
  only to speed up that election. The run is expected to be rejected.
tags: [tikv, finding]
method:
  - type: action
    name: partition-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: isolate-peers, target: tikv0, duration: 35}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: db-failure
    lab:
      stores: 3
      set:
        - raftstore.hibernate-regions=false
        - tikv0:raftstore.raft-election-timeout-ticks=60
        - tikv0:raftstore.raft-store-max-leader-lease=50s
    target_component: tikv0
    hypothesis: >-
      When a store is partitioned from the other stores, the system should serve no stale reads.
    environment: test
    blast_radius: {max_targets: 1}
    baseline_s: 5
    duration: 35
    steady_state: {latency_ms: 1000}
    canary: false
    consistency: true
    rollback_plan:
      - revert the injections and verify them
    success_criteria:
      - "violations = 0"
