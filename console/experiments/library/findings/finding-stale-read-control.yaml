title: "Control: default leader lease"
description: >-
  Control for finding-stale-read: the same partition, with the default lease and election timeout.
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
