title: "Store leader eviction"
description: >-
  Evicts leaders from one store, as before maintenance.
tags: [tikv, domain, scheduling]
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
    name: inject-eviction
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: eviction, target: store-with-most-leaders, duration: 40}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Schedule
    scope: recovery-time
    target_component: store-with-most-leaders
    hypothesis: >-
      When all leaders are evicted from a store, the system should move them without losing a region.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 40
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "coverage_late >= 90%"
      - "stores >= 3"
      - "errors <= 5%"
      - "moving <= 60s"
      - "recovery < 120s"
