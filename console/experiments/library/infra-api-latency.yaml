title: "Store network latency (100ms)"
description: >-
  Delays a store's outbound traffic. Nothing is down, but every request to it is slow. A client with few
  threads loses most of its throughput, which rejects the hypothesis.
tags: [tikv, infrastructure, latency]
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
    name: inject-latency
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: latency, target: store-with-most-leaders, duration: 30, params: {delay: 100, jitter: 10}}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: service-degradation
    target_component: store-with-most-leaders
    hypothesis: >-
      When one store has 100ms of added latency, the system should keep every region available, fail no requests,
      and serve at least half of its throughput.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 30
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "coverage >= 100%"
      - "errors <= 0%"
      - "throughput >= 50%"
      - "stores >= 2"
