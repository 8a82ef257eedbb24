title: "Store scale-out and scale-in"
description: >-
  A new store joins and receives replicas. The revert decommissions it gracefully until it is Tombstone.
tags: [tikv, domain, membership]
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
    name: add-a-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: scale-out, target: tikv2, duration: 45}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: recovery-time
    target_component: tikv2
    hypothesis: >-
      When a store joins and then leaves, the system should move replicas both ways and serve normally.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 45
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "throughput >= 70%"
      - "errors <= 0.1%"
      - "coverage >= 100%"
