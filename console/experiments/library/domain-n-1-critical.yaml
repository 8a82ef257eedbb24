title: "N-1: critical store failure"
description: >-
  Kills the store with the most leaders. The others must absorb its traffic without overloading.
tags: [tikv, domain, n-1, most-critical]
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
    name: inject-kill
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: kill, target: store-with-most-leaders, duration: 45}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: blast-radius
    target_component: store-with-most-leaders
    hypothesis: >-
      When the store with the most leaders is killed, the system should elect a leader for every region, rebalance
      in under 60s, keep each store below 80% CPU and affect no other component.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 45
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "detection < 60s"
      - "throughput >= 50%"
      - "coverage_late >= 100%"
      - "cpu < 80%"
      - "moving < 60s"
      - "affected <= 1"
      - "recovery < 120s"
    abort_if:
      - "errors > 90% for 40s"
