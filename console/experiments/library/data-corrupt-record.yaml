title: "Corrupt record"
description: >-
  Overwrites one of eight canary records without updating its checksum. Only canary records are modified.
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
    name: inject-corrupt-record
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: corrupt-record, target: load, duration: 20}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Data
    scope: service-degradation
    target_component: load
    hypothesis: >-
      When a record is corrupted, the system should detect it by checksum and return the rewritten value.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 20
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "throughput >= 90%"
      - "errors <= 0.1%"
      - "recovery < 60s"
    approved_by: "preapproved (only records named chaos-console-* are written)"
