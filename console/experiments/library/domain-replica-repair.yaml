title: "Replica repair after store loss"
description: >-
  Stops a store for 5min. For this run only, PD and the other stores mark it down after 40s instead of 30min.
  Requires a fourth store. Increase the duration if the store holds more than 100 replicas.
tags: [tikv, domain, scheduling]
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
    name: stop-a-store
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: stop, target: store-with-most-leaders, duration: 300, params: {down_time: 40}}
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
    target_component: store-with-most-leaders
    hypothesis: >-
      When PD reports a stopped store as Down, the system should rebuild all of its replicas on other stores and
      keep serving.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 300
    abort_if:
      - "errors > 90% for 40s"
    rollback_plan:
      - revert the injection and verify it
      - wait for steady state
    success_criteria:
      - "lost_replicas = 0"
      - "coverage_late >= 90%"
      - "throughput >= 50%"
      - "recovery < 120s"
