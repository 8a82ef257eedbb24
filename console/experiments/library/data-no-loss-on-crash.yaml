title: "Write durability after a leader crash"
description: >-
  Writes checksummed canary records, crashes the store with the most leaders, and reads them back. Only canary
  records are modified.
tags: [tikv, data]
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
      arguments: {kind: kill, target: store-with-most-leaders, duration: 30}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Data
    scope: db-failure
    target_component: store-with-most-leaders
    hypothesis: >-
      When the store with the most leaders crashes, the system should keep every acknowledged record.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 30
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "coverage_late >= 90%"
      - "recovery < 120s"
    approved_by: "preapproved (only records named chaos-console-* are written)"
