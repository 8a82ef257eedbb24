"""Client impact: how faults affected clients. This package is pure, and all views and reports read from it.

The facts are the intervals in `Cluster.workload`, and the rounds of the probes. The fold appends to them, and applies
the fixed rule in `floor.py`. The judgments are made in these steps::

    sources.py       Each source converts its data to samples: a time span with its operations, errors and latency.
    classifier.py    Samples become periods, such as "stalled from 30s to 42s", using `baseline.py` and `stalls.py`.
    tracks.py        Only the recent samples are classified. `period_log.py` keeps what older ones have shown.
    measurement.py   The session's `ImpactLog` combines the best source with the probes, using `merging.py`.
    attribution.py   Each period is assigned to one fault, which gets an `ImpactSummary`.

`recovery.py` decides whether clients have recovered, and `lag.py` compares an app's outages with the cluster's.
`tool_downtime.py` adds the periods in which the user's load tool was down, which do not count as outages.
`apps/` applies the same steps to each SQL app, and names them.
`total_stalls.py` checks the stalls in TiDB's totals against the apps' counts.
`splitting.py` divides a period that began before an injection. `thresholds.py` lists every threshold with its
rationale. `impact_text.py` formats a summary. `cluster_status.py` and `fault_outcome.py` combine impact with health and
diagnoses for display. `reference_rates.py` has the throughput baselines for success criteria and revert verification.

The result types are in `model`, because views and fault records contain them.
"""
