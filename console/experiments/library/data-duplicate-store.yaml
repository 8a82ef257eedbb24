title: "Duplicate store address"
description: >-
  A second store starts with an empty data directory and an existing store's address, as with a copied config file.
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
    name: inject-duplicate-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: duplicate-store, target: random, duration: 20}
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
    target_component: random
    hypothesis: >-
      When a second store claims an address in use, the system should reject it and serve normally.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 20
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "throughput >= 90%"
      - "errors <= 0.1%"
      - "stores >= 3"
      - "recovery < 60s"
    approved_by: "preapproved (the second store has its own data directory)"
