title: "Control: power loss with durable fsync"
description: >-
  Control for finding-lying-disk: all stores are killed simultaneously and restarted with their disks intact.
tags: [tikv, finding]
method:
  - type: action
    name: simulate-power-loss
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: lying-disk, target: all-stores, duration: 300, params: {seconds: 0}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: db-failure
    lab:
      stores: 3
    target_component: all-stores
    hypothesis: >-
      When all stores lose power simultaneously, the system should keep every acknowledged write.
    environment: test
    blast_radius: {max_targets: 3}
    allow_quorum_loss: true
    baseline_s: 5
    duration: 35
    steady_state: {latency_ms: 1000}
    canary: false
    consistency: true
    rollback_plan:
      - revert the injections and verify them
    success_criteria:
      - "violations = 0"
