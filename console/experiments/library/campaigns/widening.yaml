# Widens from one store to two. Smaller experiments run first, regardless of list order. Requires --limit 2.
title: "Widening blast radius: N-1 to N-2"
description: Random N-1, critical-store N-1, then N-2. Stops at the first rejected run.
experiments:
  - domain-n-2                  # widens domain-n-1, so it is run after it
  - domain-n-1
  - domain-n-1-critical
budget:
  time: 900
  blast_radius: {max_targets: 2}
stop_on: [rejected, failed]
