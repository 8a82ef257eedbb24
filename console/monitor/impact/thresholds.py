"""Thresholds for classifying client impact.

A share is a fraction of the baseline throughput. Missed work is the time that the missing operations would have taken
at the baseline rate.
"""

MAX_INTERVALS = 900  # samples kept; at one per second, this covers the longest fault plus its baseline and recovery
REVISION_S = 30.0  # how long a classification can change, mainly because an incident opens after its onset

# The floor, which no baseline overrules
OUTAGE_S = 10.0  # if clients keep trying and nothing succeeds for this long, that is a critical outage
MIN_HUNG_SESSIONS = 3.0  # fewer waiting sessions are more likely an export or a standby worker
MAX_HEALTH_CHECKS_PER_S = 10.0  # a proxy's TCP health checks count as failed logins

# Baseline
BASELINE_S = 30.0  # window of the median, which follows a load change within half this time
MIN_BASELINE_SAMPLES = 3  # the minimum for a median to ignore one outlier
MIN_BASELINE_S = 4.5  # fewer samples suffice if they span this long, because each is already an average
RELEARN_S = 10.0  # how long the data check must have run before a baseline includes its load
CATCH_UP_S = 120.0  # for this long after a fault, a rate-limited client may run faster to make up for lost time
AVERAGE_TOLERANCE = 0.9  # a rate-limited client catches up after an outage, then returns to its average
MIN_BURST_SIGMAS = 2.0  # standard deviations above the baseline; less than this is noise, not a client catching up
MIN_CLIENT_OPS = 1.0  # server counters below this rate reflect health checks and monitoring, not a client
MIN_STEADY_OPS = 5.0  # minimum traffic that can replace a workload; at this rate, a 2s stall is significant
STEADY_S = 10.0  # how long that rate must hold, which excludes query bursts from monitoring agents

# Reference rates
BASELINE_INTERVALS = 120  # the most client reports in a baseline from before a fault
MIN_BASELINE_INTERVALS = 8  # the fewest client reports in that baseline
MAX_RATE_RATIO = 1.25  # two rates within this ratio count as equal
MAX_STUCK_SHARE = 0.2  # a client is stuck below this; requests to healthy stores still succeed between its timeouts

# Stalls
GAP_SHARE = 0.05  # at or below this, nothing counts as served; a few requests always avoid the failed regions
STALL_SHARE = 0.3  # a stall continues below this, because regions elect their leaders one at a time
MAX_TRICKLE_S = 5.0  # staying below `STALL_SHARE` for longer is a severe slowdown, unless it follows a lasting gap
MIN_RESUMED_S = 3.0  # two stalls with less baseline work than this between them count as one outage
MIN_MISSED_S = 1.5  # minimum missed work for a stall or slowdown; a busy host can cost a client a full second
MIN_MISSED_OPERATIONS = 8  # with random arrivals, there is a 1 in 3,000 chance of a gap this large
MIN_COARSE_SAMPLE_S = 3.0  # a sample this long can hide an entire stall

# Pauses of a SQL app
MAX_HIDDEN_PAUSE_S = 6.0  # two slow polls; a job that pauses for less may still have had a success in each of them
PAUSE_MEMORY_RATIO = 15.0  # an app is steady again once it has worked this many times as long as it may pause

# Slowdowns
DEGRADED_SHARE = 0.75  # applies during a fault; unthrottled clients normally vary by up to 25%
UNEXPLAINED_SHARE = 0.5  # applies without a fault, where a smaller drop is more likely a load change
RECOVERED_SHARE = 0.8  # above `DEGRADED_SHARE` for hysteresis, so a rate near the threshold gives one period
CAUGHT_UP_SHARE = 0.9  # a slowdown is over if a burst lifts its mean to this share
MIN_MISSED_SIGMAS = 4.0  # standard deviations of random arrivals, which matter only at low rates
HOLD_S = 3.5  # how long a state change must last: four samples of about one second

# Latency is high if it exceeds the baseline by both limits. Loopback latency alone varies by a millisecond.
HIGH_LATENCY_RATIO = 2.5
HIGH_LATENCY_MARGIN_MS = 2.0

# Errors
ERROR_RATE_RATIO = 3.0  # relative to the baseline rate, because benchmarks always have some deadlocks and conflicts
MAX_ERROR_GAP_S = 5.0  # maximum gap within one error period; a pool discovers broken connections one at a time
MIN_UNEXPLAINED_ERRORS = 3  # minimum for an error period without a fault; during a fault, every error counts
MAX_TOLERATED_ERROR_SHARE = 0.01  # if a larger fraction of requests fails, service has not recovered
MAX_RECURRENCE_GAP_S = 10.0  # errors or disruptions that are at most this far apart belong to one series
MIN_RECURRENCE_S = 15.0  # a pool has replaced its stale connections by then, so a longer series is a disruption

# Recovery
DEFAULT_RTO_S = 30.0  # PingCAP's stated recovery time for a cluster that keeps quorum
MIN_HUNG_S = 5.0  # a request that has waited this long is hung
FAILOVER_S = 25.0  # longer than a leader lease plus an election, so any disruption until then belongs to the failover

# Missing data
MAX_MISSING_SAMPLES = 3  # a longer gap in a source's samples counts as unmeasured
MAX_JITTER_S = 0.75  # the same limit while throughput is low, because the next sample would backdate the recovery
MAX_BRIDGED_S = 60.0  # a stall continues through this much unmeasured time or backoff; after more, its end is unknown
MAX_APP_SILENCE_S = 2.0  # maximum time without a passing probe; while one is pending, the next is sent after 1s
MAX_RETURN_S = 30.0  # a client that resumes later than this after a fault was probably restarted

# Attribution
ONSET_TOLERANCE_S = 3.0  # interpolation or a late onset estimate can place a period this long before its fault
IMMEDIATE_ONSET_S = 5.0  # a period that begins this soon after a fault is assigned to it, even if others are active
MAX_DETECTION_LAG_S = 12.0  # writes stall for a full leader lease before read probes can open an incident
