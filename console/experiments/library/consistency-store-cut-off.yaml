title: "Consistency during a store partition"
description: >-
  The consistency check reads and writes dedicated keys while a store is partitioned. Its leaders must stop serving
  before new leaders accept writes.
tags: [tikv, consistency]
contributions: {availability: high, reliability: medium}
configuration: {}
steady-state-hypothesis:
  title: Coverage, latency and errors are within limits
  probes:
    - type: probe
      name: every-region-has-a-leader
      tolerance: {type: range, range: [100, 100]}
      provider: {type: python, module: console.experiments.chaostoolkit.probes, func: coverage_percent}
    - type: probe
      name: latency-within-limits
      tolerance: {type: range, range: [0, 200]}
      provider: {type: python, module: console.experiments.chaostoolkit.probes, func: latency_ms}
    - type: probe
      name: errors-within-limits
      tolerance: {type: range, range: [0, 0.1]}
      provider: {type: python, module: console.experiments.chaostoolkit.probes, func: errors_percent}
method:
  - type: action
    name: partition-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: isolate-peers, target: store-with-most-leaders, duration: 40}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: db-failure
    target_component: store-with-most-leaders
    hypothesis: >-
      When a store is partitioned from the other stores, the system should lose no acknowledged writes and serve no
      stale reads.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 40
    consistency: true
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "violations = 0"
      - "write_gap < 60s"
      - "recovery < 120s"
