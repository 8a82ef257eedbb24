"""Client impact: the one model of what faults did to clients. It is pure, and every view and report reads from it.

Data flows through four steps::

    sources.py       Each source converts its data to samples: a time span with its operations, errors and latency.
    classifier.py    Samples become periods, such as "stalled from 30s to 42s", using `baseline.py` and `stalls.py`.
    measurement.py   The periods of the best source are combined with those of the probes: `measure_impact`.
    attribution.py   Each period is assigned to one fault, which gets an `ImpactSummary`.

`tool_downtime.py` adds the times in which the user's load tool was down, which are not outages.
`periods.py` defines the result types, and `thresholds.py` has every limit with its reason. `words.py` turns a summary
into text, and `lag.py` compares the outages of an app with those of the cluster.
"""
