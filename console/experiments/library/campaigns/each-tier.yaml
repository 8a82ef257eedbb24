# A ten-minute regression check: fail one component in each tier, then stores by name.
title: "Single failure in each tier"
description: Fails the client, the control plane and each store in sequence. For nightly runs.
experiments:
  - tier-client
  - tier-control-plane
  - name: tier-storage
    repeat: 2
  - name: domain-n-1
    matrix:
      target: [tikv0, tikv1, tikv2]
budget:
  time: 1200                    # cluster time in seconds, across all runs
  blast_radius: {max_targets: 1, target_seconds: 400}
  slo: {availability: 99.9, window: 604800, throughput_percent: 40}
  error_budget: 50              # percent of the SLO error budget
stop_on: [failed]
