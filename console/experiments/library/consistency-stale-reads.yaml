title: "Stale read detection (rejection expected)"
description: >-
  The consistency check uses stale follower reads while a store is partitioned. A healthy TiKV harmlessly returns
  stale values, so the rejection proves that the check can fail.
tags: [tikv, consistency]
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
    name: partition-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: isolate-peers, target: store-with-most-leaders, duration: 30}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: db-failure
    target_component: store-with-most-leaders
    hypothesis: >-
      When a store is partitioned and followers may serve local data, the system should serve no stale reads.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 30
    consistency: stale-reads
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "violations = 0"
      - "recovery < 120s"
