title: "Hung store disk"
description: >-
  Blocks all disk writes on a store. TiKV 8.5.7 and later exits after 60s, which is expected; the revert restarts
  it.
tags: [tikv, infrastructure, disk]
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
    name: hang-a-disk
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: disk-hang, target: tikv2, duration: 75}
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
    target_component: tikv2
    hypothesis: >-
      When a store's disk hangs, the system should elect new leaders and keep serving.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 75
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "coverage_late >= 90%"
      - "throughput >= 50%"
      - "recovery < 120s"
