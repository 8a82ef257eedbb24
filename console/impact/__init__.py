"""Client impact: how faults affected clients. This package is pure, and all views and reports read from it.

Data flows through four steps::

    sources.py       Each source converts its data to samples: a time span with its operations, errors and latency.
    classifier.py    Samples become periods, such as "stalled from 30s to 42s", using `baseline.py` and `stalls.py`.
    measurement.py   `measure_impact` combines the periods of the best source with those of the probes.
    attribution.py   Each period is assigned to one fault, which gets an `ImpactSummary`.

`tool_downtime.py` adds the periods in which the user's load tool was down, which do not count as outages.
`splitting.py` divides a period that began before an injection. `thresholds.py` lists every threshold with its
rationale. `words.py` formats a summary as text, and `lag.py` compares the outages of an app with those of the cluster.
`cluster_status.py` and `fault_outcome.py` combine impact with health and diagnoses for display.
`reference_rates.py` has the throughput baselines for abort conditions, success criteria and revert verification.

The result types are in `model/impact_periods.py` and `model/impact_summary.py`, because fault records contain them.
"""
