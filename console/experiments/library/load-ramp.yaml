title: "Load ramp to 95% of peak"
description: >-
  Measures peak throughput across all clients, then ramps the load in percentages of that peak, reverting each step
  before the next.
tags: [tikv, load]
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
    name: find-the-peak
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: overload, target: load, duration: 60}
    pauses: {after: 10}
  - type: action
    name: before-80-percent
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
  - type: action
    name: 80-percent
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: overload, target: load, duration: 60, percent_of_peak: 80}
    pauses: {after: 8}
  - type: action
    name: before-85-percent
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
  - type: action
    name: 85-percent
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: overload, target: load, duration: 60, percent_of_peak: 85}
    pauses: {after: 8}
  - type: action
    name: before-90-percent
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
  - type: action
    name: 90-percent
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: overload, target: load, duration: 60, percent_of_peak: 90}
    pauses: {after: 8}
  - type: action
    name: before-95-percent
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
  - type: action
    name: 95-percent
    provider:
      type: python
      module: console.experiments.chaostoolkit.actions
      func: inject
      arguments: {kind: overload, target: load, duration: 60, percent_of_peak: 95}
    pauses: {after: 8}
rollbacks:
  - type: action
    name: revert-all
    provider: {type: python, module: console.experiments.chaostoolkit.actions, func: revert_all}
runtime: {rollbacks: {strategy: always}, hypothesis: {strategy: default}}
extensions:
  - name: chaos-console
    version: 1
    experiment_type: Infrastructure
    scope: load
    target_component: load
    hypothesis: >-
      When the load rises to 80, 85, 90 and 95% of the measured peak, the system should serve every operation with a
      mean latency within 50ms, and recover when the load drops.
    environment: test
    blast_radius: {max_targets: 1}
    duration: 60
    rollback_plan:
      - revert each step before the next and verify it
      - revert the last step and verify it
      - wait for steady state
    success_criteria:
      - "steps_latency < 50ms"
      - "steps_errors <= 0.1%"
      - "steps_reached >= 60%"
      - "coverage >= 100%"
      - "stores >= 3"
      - "throughput_after >= 70%"
      - "outage <= 120s"
    abort_if:
      - "errors > 5% for 5s"
    canary: false
