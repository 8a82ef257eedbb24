title: "Store outage beyond Raft log retention"
description: >-
  A store is down while the others truncate their Raft logs, so it must catch up from snapshots. The revert counts
  them.
tags: [tikv, domain, snapshots]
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
    name: keep-store-down
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: long-absence, target: tikv2, duration: 60}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: recovery-time
    target_component: tikv2
    hypothesis: >-
      When a store returns after the leaders have truncated their logs, the system should catch it up without a
      crash.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 60
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "coverage_late >= 90%"
      - "throughput >= 50%"
      - "recovery < 120s"
