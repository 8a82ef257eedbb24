title: "Honest disks lose no acknowledged write"
description: >-
  The control of finding-lying-disk: all stores are killed at once and started, and their disks keep what they had.
tags: [tikv, finding]
method:
  - type: action
    name: cut-the-power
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
      When all stores lose their power at once, the system should keep every acknowledged write.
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
