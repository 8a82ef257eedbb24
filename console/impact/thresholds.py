"""The thresholds of client impact. A share is a fraction of the baseline throughput."""

# Baseline
BASELINE_S = 30.0  # its median follows a change of load within half of this time
MIN_BASELINE_SAMPLES = 3  # the fewest whose median ignores an outlier
MIN_BASELINE_S = 4.5  # fewer samples suffice if they are this long, because each is an average already
CATCH_UP_S = 120.0  # for this long after a fault, a rate-limited client may run faster to make up for lost time
MIN_CLIENT_OPS = 1.0  # server counters below this rate show health checks and monitoring, not a client
MIN_STEADY_OPS = 5.0  # for traffic that can replace a workload; at this rate, a stall of 2s is significant
STEADY_S = 10.0  # for which that rate must hold, which a monitoring agent's burst of queries does not

# Stalls
GAP_SHARE = 0.05  # at or below this, nothing is served; a few requests always avoid the failed regions
STALL_SHARE = 0.3  # below this, a gap has not ended; regions elect their leaders one at a time
MAX_TRICKLE_S = 5.0  # a longer time below `STALL_SHARE` without a gap is a severe slowdown
MIN_RESUMED_S = 3.0  # of baseline work between two stalls; with less, they are one outage
MIN_MISSED_S = 1.5  # of baseline work, for a stall or slowdown; a busy host can cost a client a whole second
MIN_MISSED_OPERATIONS = 8  # random arrivals leave a gap this large once in 3,000 times
MIN_COARSE_SAMPLE_S = 3.0  # a sample this long can hide a whole stall

# Slowdowns
DEGRADED_SHARE = 0.75  # during a fault; unthrottled clients vary by up to 25% without one
UNEXPLAINED_SHARE = 0.5  # without a fault, where a smaller drop is more likely a change of load
RECOVERED_SHARE = 0.8  # above `DEGRADED_SHARE`, so that a rate near the threshold is one period
MIN_MISSED_SIGMAS = 4.0  # standard deviations of random arrivals, which matter only at low rates
HOLD_S = 3.5  # a change of state must last this long: four samples of about one second

# Latency is high if it exceeds the baseline by both limits. Loopback latency alone varies by a millisecond.
HIGH_LATENCY_RATIO = 2.5
HIGH_LATENCY_MARGIN_MS = 2.0

# Errors
ERROR_RATE_RATIO = 3.0  # to the baseline error rate, because benchmarks always have some deadlocks and conflicts
MAX_ERROR_GAP_S = 5.0  # between the errors of one period; a pool discovers its broken connections one at a time
MIN_UNEXPLAINED_ERRORS = 3  # for a period without a fault; during a fault, every error counts
MAX_TOLERATED_ERROR_SHARE = 0.01  # of requests; with more errors, service has not returned

# Missing data
MAX_MISSING_SAMPLES = 3  # a longer silence of a source is not measured
MAX_APP_SILENCE_S = 2.0  # without a successful probe; while one is pending, the next is sent after a second
MAX_RETURN_S = 30.0  # after a fault; traffic that takes longer was probably restarted, and not waiting

# Attribution
ONSET_TOLERANCE_S = 3.0  # a period can be dated this much before its fault, by interpolation or a late estimate
IMMEDIATE_ONSET_S = 5.0  # a period that begins this soon after a fault is that fault's, even if others are active
MAX_DETECTION_LAG_S = 12.0  # writes stall a whole leader lease before read probes can open an incident
