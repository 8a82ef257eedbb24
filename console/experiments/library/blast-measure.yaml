title: "Blast radius of a store failure"
description: >-
  Measures the blast radius of an N-1 failure: which components actually deviate.
tags: [tikv, blast-radius]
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
    name: inject-isolate-peers
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: isolate-peers, target: tikv0, duration: 35}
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
    target_component: tikv0
    hypothesis: >-
      When a store is partitioned from its peers, the system should show no impact beyond that store and the client.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 35
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "affected <= 2"
      - "stores >= 2"
      - "recovery < 120s"
