title: "Tier failure: control plane"
description: >-
  Defense in depth, first tier: a PD member shuts down gracefully.
tags: [tikv, tier]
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
    name: inject-stop
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: stop, target: pd-follower, duration: 25}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: dependency
    target_component: pd-follower
    hypothesis: >-
      When a PD member is stopped, the system should keep PD quorum and serve normally.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 25
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "members >= 2"
      - "throughput >= 80%"
      - "coverage >= 100%"
