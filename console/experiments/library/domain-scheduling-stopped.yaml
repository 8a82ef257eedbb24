title: "PD scheduling stopped"
description: >-
  Stops PD scheduling. No replicas move or should need to, and peers remain balanced afterward.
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
    name: inject-scheduling-stopped
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: scheduling-stopped, target: pd-leader, duration: 30}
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
    target_component: pd-leader
    hypothesis: >-
      When scheduling is stopped, the system should serve normally, since placement needs no change in
      steady state.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 30
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "throughput >= 90%"
      - "coverage >= 100%"
      - "errors <= 0.1%"
      - "rebalance <= 60%"
