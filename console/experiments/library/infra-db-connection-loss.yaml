title: "Store network partition (30s)"
description: >-
  Fully partitions a store to simulate a lost database connection. Clients reconnect to the new leaders, and the
  store rejoins afterward.
tags: [tikv, infrastructure, network]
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
    name: inject-partition
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: partition, target: store-with-most-leaders, duration: 30}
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
      When a store is fully partitioned for 30 seconds, the system should elect new leaders and serve at least half
      of its throughput in the second half of the fault.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 30
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "throughput >= 50%"
      - "coverage_late >= 90%"
      - "detection < 10s"
      - "recovery < 120s"
    abort_if:
      - "errors > 50% for 20s"
