title: "N-2: double store failure"
description: >-
  Pauses two of three stores simultaneously. Quorum loss is expected; the experiment tests for full recovery.
tags: [tikv, domain, n-2]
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
    name: pause-two-stores
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: pause, target: n-2, duration: 25}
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
    target_component: n-2
    hypothesis: >-
      When two of three stores are paused, the system should stall rather than return wrong data, and return to
      steady state within two minutes of the revert.
    environment: test
    blast_radius: {max_targets: 2}
    duration: 25
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "throughput <= 60%"
      - "level = RED"
      - "detection < 5s"
      - "recovery < 120s"
      - "outage <= 60s"
    allow_quorum_loss: true
    widens: "N-1: single store failure"
