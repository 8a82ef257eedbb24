title: "Hottest store failure"
description: >-
  Pauses the store with the most requests according to PD, whose failure has the widest impact.
tags: [tikv, domain, super-spreader]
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
    name: inject-pause
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: pause, target: hottest-store, duration: 40}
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
    target_component: hottest-store
    hypothesis: >-
      When the hottest store is paused, the system should detect it within five seconds and fail over to the others.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 40
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "detection < 5s"
      - "coverage_late >= 60%"
      - "recovery < 120s"
