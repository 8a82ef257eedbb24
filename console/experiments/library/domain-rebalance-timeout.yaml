title: "Rebalancing within 60s"
description: >-
  PD has to move every leader off a store. The run is aborted if PD is still moving them after two minutes.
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
    name: evict-the-leaders
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: eviction, target: store-with-most-leaders, duration: 130}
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
      When a store's leaders are evicted, the system should transfer them within 60 seconds.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 130
    abort_if:
      - "moving > 120s"
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "moving > 0s"
      - "moving <= 60s"
      - "coverage_late >= 90%"
      - "errors <= 5%"
