title: "Store rolling restart"
description: >-
  Planned maintenance: evicts the leaders of one store at a time, restarts it, and waits for it to be healthy.
tags: [tikv, domain, planned]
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
    name: restart-each-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: rolling-restart, target: all-stores, duration: 300, params: {evict: 1}}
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
    target_component: all-stores
    hypothesis: >-
      When all stores are restarted in turn, the system should keep serving at least a third of its
      throughput and lose no region.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 60
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "stores >= 2"
      - "throughput_min >= 33%"
      - "throughput_after >= 70%"
      - "recovery < 120s"
