"""The symptom table, which defines each symptom's signal, evidence strength, timing and message."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum, Flag, IntEnum, auto
from functools import partial

from msgspec import Struct

from console.model.crash import CRASH_SIGNALS, SIGNAL_BASE, EndReason
from console.model.incident import Finding, Vantage
from console.model.vocabulary import FaultWord, Symptom
from console.util.structs import replace


class EvidenceStrength(IntEnum):
    """How strongly a symptom indicates its cause. Fusion assigns findings in this order."""

    FACT = auto()  # the platform or PD reports the cause directly
    LOAD = auto()  # increased load, which affects every store
    SIGN = auto()  # direct evidence that lasts as long as the cause
    ECHO = auto()  # effect of a cause on the same component; opens an incident only if there is none
    SPREAD = auto()  # like ECHO, but can also result from other components of the same role
    HINT = auto()  # helps the diagnosis, but never opens an incident


class Kind(Flag):
    """The categories of causes that symptoms can distinguish."""

    OUTAGE = auto()  # the component is unavailable
    PATH = auto()  # packets are delayed or lost
    PEER_LINK = auto()
    PD_LINK = auto()
    CLIENT_LINK = auto()
    CPU = auto()
    MEMORY = auto()
    DISK = auto()
    LOAD = auto()
    SETTING = auto()  # a PD setting


class Signal(Enum):
    """The types of data that sources provide. `noise.py` assesses reliability per signal."""

    STATE = auto()  # instance state, also visible in data-plane mode
    ENGINE = auto()  # instance flags, limits and statistics
    TRAFFIC = auto()  # bytes received by stores
    PORT = auto()  # refused or closed connections
    TIMEOUT = auto()  # probe timeouts
    DELAY = auto()  # probe response times
    PATH = auto()  # TCP statistics from the console's host
    METRICS = auto()  # store metrics
    WAITS = auto()  # wait times from store metrics
    LINKS = auto()  # store-to-store probe durations
    REQUESTS = auto()  # store request counters
    MEMBERS = auto()  # PD member responses and health reports
    PD = auto()  # store states and settings from the PD leader
    HEARTBEATS = auto()
    SCORES = auto()  # disk slow scores
    CLIENT = auto()  # client logs and stalls
    PACE = auto()  # client throughput and latency
    READS = auto()  # read probe results

    @property
    def vantage(self) -> Vantage:
        """The source that provides this signal."""
        return _VANTAGE_BY_SIGNAL.get(self, Vantage.PROBE)


_VANTAGE_BY_SIGNAL = {
    **dict.fromkeys((Signal.STATE, Signal.ENGINE, Signal.TRAFFIC), Vantage.DOCKER),
    **dict.fromkeys((Signal.MEMBERS, Signal.PD, Signal.HEARTBEATS, Signal.SCORES), Vantage.PD),
    **dict.fromkeys((Signal.CLIENT, Signal.PACE, Signal.READS), Vantage.WORKLOAD),
}


class Timing(Struct, frozen=True):
    """How closely a symptom's timing follows its cause, in seconds.

    `is_exact` is False for periodically sampled signals. Exact times take precedence over sampled ones.
    """

    slack_s: float  # maximum difference between the two onsets
    late_s: float = 0.0  # the symptom can begin this long after the cause ends
    needs_s: float = 3.5  # duration required to confirm an incident without a second source
    is_exact: bool = True
    unseen_s: float = 0.0  # how long the cause can exist before the signal is sampled


MOMENT_S = 3.0  # two signals report the same event within this time
_BY_FACT = Timing(slack_s=MOMENT_S, needs_s=0.0)
_BY_REFUSAL = Timing(slack_s=15.0, late_s=MOMENT_S, needs_s=1.0)
_BY_RESPONSE = Timing(slack_s=10.0, late_s=1.0)
_BY_COUNT = Timing(slack_s=10.0, late_s=1.0, needs_s=0.0)  # kernel counters need no confirmation
_BY_SAMPLE = Timing(slack_s=15.0, late_s=MOMENT_S, is_exact=False)
_TWO_SCRAPES = replace(_BY_SAMPLE, needs_s=8.0)  # any process on the host can distort a single scrape
_BY_HANG = replace(_BY_SAMPLE, needs_s=0.0)  # the detector has already waited
_LATE_ONSET = replace(_TWO_SCRAPES, late_s=15.0)
_CATCHING_UP = replace(_TWO_SCRAPES, late_s=45.0)  # a recovered store is getting its leaders back
_AFTER_RETRIES = replace(_BY_SAMPLE, slack_s=25.0)  # extra load is detectable only after client retries end
_BY_GAUGE = Timing(slack_s=30.0, late_s=15.0, is_exact=False)  # a store reads its quota every ten seconds
_BY_ELECTION = Timing(slack_s=15.0, late_s=15.0, needs_s=0.0)
_BY_ERROR = Timing(slack_s=15.0, late_s=MOMENT_S)
_BY_CLIENT_IMPACT = Timing(slack_s=MOMENT_S, late_s=MOMENT_S)
_BY_TREND = Timing(slack_s=10.0, late_s=MOMENT_S, needs_s=15.0, is_exact=False)
_BY_DISK_CHECK = Timing(slack_s=70.0, is_exact=False, unseen_s=60.0)  # a store checks its disk space once a minute

_NO_KIND = Kind(0)
_PROCESS_KINDS = Kind.OUTAGE | Kind.PATH | Kind.CPU | Kind.MEMORY  # these affect everything a process does
_WORK_KINDS = _PROCESS_KINDS | Kind.DISK | Kind.LOAD
_RAFT_KINDS = _PROCESS_KINDS | Kind.DISK | Kind.PEER_LINK
_HARMFUL_KINDS = ~Kind.SETTING


class SymptomRow(Struct, frozen=True):
    """The properties of one symptom.

    In `template`, `[is|was]` gives the present and past tense, and `{it}`, `{its}` and `{container}` refer to the
    component.
    """

    strength: EvidenceStrength
    signal: Signal
    timing: Timing
    shows: Kind  # the kind of cause that the symptom indicates
    follows: Kind  # other kinds that can produce it
    template: str


def _fact(signal: Signal, shows: Kind, template: str) -> SymptomRow:
    return SymptomRow(
        strength=EvidenceStrength.FACT,
        signal=signal,
        timing=_BY_FACT,
        shows=shows,
        follows=_NO_KIND,
        template=template,
    )


def _hint(signal: Signal, follows: Kind, template: str, timing: Timing = _BY_SAMPLE) -> SymptomRow:
    return SymptomRow(
        strength=EvidenceStrength.HINT, signal=signal, timing=timing, shows=_NO_KIND, follows=follows, template=template
    )


def _client_error(template: str, strength: EvidenceStrength = EvidenceStrength.ECHO) -> SymptomRow:
    return SymptomRow(
        strength=strength,
        signal=Signal.CLIENT,
        timing=_BY_ERROR,
        shows=Kind.CLIENT_LINK,
        follows=_RAFT_KINDS | Kind.LOAD,
        template=f"the client {template}",
    )


# These take the remaining `SymptomRow` fields in order: signal, timing, shows, follows, template.
_sign = partial(SymptomRow, EvidenceStrength.SIGN)
_echo = partial(SymptomRow, EvidenceStrength.ECHO)
_spread = partial(SymptomRow, EvidenceStrength.SPREAD)

# fmt: off
SYMPTOMS: Mapping[Symptom, SymptomRow] = {
    Symptom.CRASHED: _fact(Signal.STATE, Kind.OUTAGE, '{it} crashed with "{other}"'),
    Symptom.EXITED: _fact(Signal.STATE, Kind.OUTAGE, "{container} {other}"),
    Symptom.RESTARTING: _fact(Signal.STATE, Kind.OUTAGE, "{container} [keeps|kept] restarting"),
    Symptom.STOPPING: _fact(Signal.ENGINE, Kind.OUTAGE, "{container} got a stop signal"),
    Symptom.OOM: _fact(Signal.ENGINE, Kind.OUTAGE, "{it} was OOM-killed at its memory limit"),
    Symptom.PAUSED: _fact(Signal.ENGINE, Kind.OUTAGE, "{container} [is|was] paused"),
    Symptom.NO_NETWORK: _fact(Signal.ENGINE, Kind.OUTAGE, "{container} [is|was] running without a network"),
    Symptom.CPU_LIMITED: _fact(Signal.ENGINE, Kind.CPU, "{its} CPU limit was cut to {other}"),
    Symptom.MEMORY_LIMITED: _fact(Signal.ENGINE, Kind.MEMORY, "{its} memory limit was cut to {value} MiB"),
    Symptom.EVICTED: _fact(Signal.PD, Kind.SETTING, "a PD scheduler [is evicting|evicted] all leaders from {it}"),
    Symptom.HELD_AS_SLOW: _fact(Signal.PD, Kind.SETTING, "PD {other} {it} because it was slow"),
    Symptom.STORE_LIMITED: _fact(
        Signal.PD, Kind.SETTING, "{its} store limit was cut from {baseline} to {value} peers/min"),
    Symptom.SCHEDULING_STOPPED: _fact(Signal.PD, Kind.SETTING, "PD's {other}"),
    Symptom.LEADERS_SHUFFLED: _fact(Signal.PD, Kind.SETTING, "PD [runs|ran] shuffle-leader-scheduler"),
    Symptom.REGIONS_SHUFFLED: _fact(Signal.PD, Kind.SETTING, "PD [runs|ran] shuffle-region-scheduler"),
    Symptom.REGIONS_MERGED: _fact(Signal.PD, Kind.SETTING, "PD [runs|ran] random-merge-scheduler"),
    Symptom.UNPLACED: _fact(
        Signal.PD, Kind.SETTING, "placement rules [require|required] {value} replicas per region on {baseline} stores"),
    Symptom.SNAPSHOTS_NEEDED: _fact(
        Signal.METRICS, _NO_KIND, "{it} received snapshots for {value} of its regions"),
    Symptom.VIOLATION: _fact(Signal.CLIENT, _NO_KIND, "{other}"),

    Symptom.FOREIGN_LOAD: SymptomRow(
        strength=EvidenceStrength.LOAD, signal=Signal.REQUESTS, timing=_AFTER_RETRIES, shows=Kind.LOAD,
        follows=_NO_KIND,
        template="store load [is|was] {value} times the workload's rate"),

    Symptom.REFUSED: _sign(Signal.PORT, _BY_REFUSAL, Kind.OUTAGE, _NO_KIND, "{it} [refuses|refused] connections"),
    Symptom.CLOSED: _sign(Signal.PORT, _BY_REFUSAL, Kind.OUTAGE, _NO_KIND, "{it} closed an open connection"),
    Symptom.SILENT: _sign(
        Signal.TIMEOUT, _BY_RESPONSE, Kind.OUTAGE, _PROCESS_KINDS, "{its} port [does|did] not respond"),
    Symptom.UNREACHABLE: _sign(
        Signal.TIMEOUT, _BY_RESPONSE, Kind.OUTAGE, _PROCESS_KINDS, "{it} [is|was] unreachable"),
    Symptom.NO_LINES: _sign(Signal.CLIENT, _BY_RESPONSE, Kind.OUTAGE, _NO_KIND, "{it} [produces|produced] no output"),
    Symptom.PATCHY: _sign(
        Signal.TIMEOUT, _BY_RESPONSE, Kind.PATH, _WORK_KINDS, "{value}% of requests to {it} [time|timed] out"),
    Symptom.DELAYED: _sign(
        Signal.DELAY, _BY_RESPONSE, Kind.PATH, _WORK_KINDS,
        "{it} [responds|responded] in {value}ms (baseline {baseline}ms)"),
    Symptom.RESENDS: _sign(
        Signal.PATH, _BY_COUNT, Kind.PATH, Kind.OUTAGE, "packets to {it} [are|were] retransmitted"),
    Symptom.FAR: _sign(Signal.PATH, _BY_COUNT, Kind.PATH, Kind.OUTAGE, "the RTT to {it} [is|was] {value}ms"),
    Symptom.PEERS_SLOW: _sign(
        Signal.LINKS, _BY_SAMPLE, Kind.PATH, _WORK_KINDS | _RAFT_KINDS,
        "{its} links to the other stores [are|were] slow"),
    Symptom.PEERS_LOST: _sign(
        Signal.METRICS, _BY_SAMPLE, Kind.PEER_LINK, _PROCESS_KINDS,
        "the other stores [report|reported] {it} as unreachable"),
    Symptom.THROTTLED: _sign(
        Signal.ENGINE, _BY_COUNT, Kind.CPU, _NO_KIND, "{it} [is|was] CPU-throttled {value}% of its busy time"),
    Symptom.FEWER_CORES: _sign(
        Signal.METRICS, _BY_GAUGE, Kind.CPU, _NO_KIND, "{its} CPU quota fell from {baseline} cores to {value}"),
    Symptom.DISK_WAITS: _sign(
        Signal.WAITS, _TWO_SCRAPES, Kind.DISK, _WORK_KINDS & ~Kind.PATH,
        "{its} Raft log writes [take|took] {value}ms (baseline {baseline}ms)"),
    Symptom.DISK_HANGS: _sign(
        Signal.METRICS, _BY_HANG, Kind.DISK, _NO_KIND,
        "{it} [responds|responded] but [completes|completed] no writes"),
    Symptom.DISK_FULL: _sign(
        Signal.METRICS, _BY_DISK_CHECK, Kind.DISK, _NO_KIND, "{it} [reports|reported] a full disk"),
    Symptom.NO_SPACE: _sign(Signal.PD, _BY_DISK_CHECK, Kind.DISK, _NO_KIND, "PD [reports|reported] no space on {it}"),
    Symptom.LEADER_UNSTABLE: _sign(
        Signal.MEMBERS, _BY_RESPONSE, Kind.SETTING, _NO_KIND, "the PD leader changed {value} times, to {other}"),

    Symptom.HEARTBEAT_LATE: _echo(
        Signal.HEARTBEATS, _BY_SAMPLE, Kind.PD_LINK | Kind.OUTAGE, _PROCESS_KINDS | Kind.DISK,
        "PD [gets|got] no heartbeat from {it}"),
    Symptom.DISCONNECTED: _echo(
        Signal.HEARTBEATS, _BY_SAMPLE, Kind.PD_LINK | Kind.OUTAGE, _PROCESS_KINDS | Kind.DISK,
        "PD [reports|reported] {it} as {other}"),
    Symptom.LEADER_MOVED: _echo(
        Signal.MEMBERS, _BY_ELECTION, Kind.SETTING, _RAFT_KINDS, "PD leadership moved from {it} to {other}"),
    Symptom.CLIENT_REFUSED: _client_error("had its connection refused by {it}"),
    Symptom.CLIENT_RESET: _client_error("had its connection reset by {it}"),
    Symptom.CLIENT_NO_SUCH_HOST: _client_error("[cannot|could not] resolve {it}"),
    Symptom.CLIENT_TIMED_OUT: _client_error("[times|timed] out connecting to {it}"),
    Symptom.CLIENT_KEEPALIVE: _client_error("[gets|got] no keepalive response from {it}"),

    Symptom.CLIENT_DEADLINE: _client_error("[times|timed] out waiting for {it}", EvidenceStrength.SPREAD),
    Symptom.SLOW: _spread(
        Signal.DELAY, _BY_TREND, Kind.PATH | Kind.CPU, _WORK_KINDS,
        "{it} often [responds|responded] in {value}ms (baseline {baseline}ms)"),
    Symptom.CPU_WAITS: _spread(
        Signal.WAITS, _LATE_ONSET, Kind.CPU, _WORK_KINDS | _RAFT_KINDS,
        "{its} requests [wait|waited] {value}ms for a thread (baseline {baseline}ms)"),
    Symptom.COMMIT_WAITS: _spread(
        Signal.WAITS, _CATCHING_UP, Kind.PATH | Kind.DISK, _WORK_KINDS | _RAFT_KINDS,
        "{its} commits [take|took] {value}ms (baseline {baseline}ms)"),
    Symptom.SLOW_SCORE: _spread(
        Signal.SCORES, _BY_SAMPLE, Kind.DISK, _WORK_KINDS | _RAFT_KINDS,
        "{its} slow score [is|was] {value} (1 is healthy)"),
    Symptom.NETWORK_SCORE: _spread(
        Signal.PD, _LATE_ONSET, Kind.PEER_LINK | Kind.PATH, _PROCESS_KINDS,
        "the other stores [report|reported] slow links to {it}"),
    Symptom.PEERS_PENDING: _spread(
        Signal.PD, Timing(20.0, 25.0, is_exact=False), Kind.PEER_LINK, _RAFT_KINDS,
        "{it} lost leaders despite normal heartbeats, and replicas [are|were] lagging"),
    Symptom.UNHEALTHY: _spread(
        Signal.MEMBERS, _BY_ERROR, Kind.OUTAGE, _RAFT_KINDS, "{other} [cannot|could not] reach {it}"),
    Symptom.LEADER_LOST: _spread(
        Signal.MEMBERS, _BY_ERROR, Kind.OUTAGE, _RAFT_KINDS, "no PD member [can|could] reach the leader"),
    Symptom.HOST_WAITS: _spread(
        Signal.METRICS, _LATE_ONSET, Kind.LOAD, _HARMFUL_KINDS,
        "latency on all stores [is|was] at least {value} times baseline"),
    Symptom.STALLED: _spread(Signal.CLIENT, _BY_CLIENT_IMPACT, _HARMFUL_KINDS, _NO_KIND, "{other} [are|were] stalled"),
    Symptom.UNSERVED: _spread(
        Signal.READS, _BY_CLIENT_IMPACT, _HARMFUL_KINDS, _NO_KIND,
        "{value} of {other} sampled regions [are|were] unavailable, most led by {it}"),
    Symptom.READS_SLOW: _spread(
        Signal.PACE, _BY_TREND, _HARMFUL_KINDS, _NO_KIND,
        "a read from {it} [takes|took] {value}ms (baseline {baseline}ms)"),
    Symptom.FALLEN: _spread(
        Signal.PACE, _BY_CLIENT_IMPACT, _HARMFUL_KINDS, _NO_KIND,
        "throughput [is|was] {value} ops/s (baseline {baseline})"),
    Symptom.CLIENT_SLOW: _spread(
        Signal.PACE, _BY_TREND, _HARMFUL_KINDS, _NO_KIND, "client latency [is|was] {value}ms (baseline {baseline}ms)"),

    Symptom.HANGS: _hint(Signal.TIMEOUT, _PROCESS_KINDS, "{it} still [accepts|accepted] direct connections"),
    Symptom.OUT_OF_REACH: _hint(Signal.TIMEOUT, _PROCESS_KINDS, "packets sent to {its} direct address [are|were] lost"),
    Symptom.LONG_TAIL: _hint(Signal.DELAY, _WORK_KINDS | _RAFT_KINDS, "some of {its} responses [take|took] {value}ms"),
    Symptom.ALL_LATE: _hint(Signal.DELAY, _NO_KIND, "most components [are|were] slow at the same time"),
    Symptom.QUEUED: _hint(Signal.PATH, _PROCESS_KINDS, "{its} packets [are|were] queued for up to {value}ms"),
    Symptom.CAPPED: _hint(
        Signal.ENGINE, _PROCESS_KINDS | Kind.CLIENT_LINK, "{it} [sends|sent] a {other} {value} kB/s"),
    Symptom.PD_LOST: _hint(Signal.METRICS, _PROCESS_KINDS | Kind.PD_LINK, "{its} requests to PD [fail|failed]"),
    Symptom.LEADERS_LEFT: _hint(
        Signal.PD, _RAFT_KINDS | Kind.SETTING,
        "{its} leaders moved to {other}", Timing(MOMENT_S, 15.0, is_exact=False)),
    Symptom.LEADER_GONE: _hint(Signal.MEMBERS, Kind.OUTAGE, "{it} [refuses|refused] peer connections"),
    Symptom.CLOSING: _hint(Signal.MEMBERS, Kind.OUTAGE, "{it} reported a shutdown"),
    Symptom.ALL_BUSY: _hint(Signal.REQUESTS, Kind.LOAD, "the extra load [goes|went] to all stores with leaders"),
    Symptom.ONE_BUSY: _hint(Signal.REQUESTS, Kind.LOAD, "nearly all additional load [goes|went] to {other}"),
    Symptom.CARRIES_ALL: _hint(Signal.CLIENT, _HARMFUL_KINDS, "{other} was serving nearly all client traffic"),
    # A client notices a long-broken connection only when leaders move to that store, so this is only a hint.
    Symptom.CLIENT_NO_CONNECTION: _client_error("[has|had] no usable connection to {it}", EvidenceStrength.HINT),
    Symptom.CLIENT_BUSY: _client_error("[gets|got] ServerIsBusy from {it}", EvidenceStrength.HINT),
    Symptom.CLIENT_PD_ERROR: _client_error("[gets|got] errors from {it}", EvidenceStrength.HINT),
}
# fmt: on
ORDERLY_ENDS = (FaultWord.STOP, FaultWord.RESTART, FaultWord.PLANNED)
EXIT_CODE_OF_KILL = 137
EXIT_CODES_OF_STOP = (0, 129, 130, 143)  # includes SIGHUP, SIGINT and SIGTERM before handlers are set up
_EXIT_CODES_OF_SIGNALS = range(SIGNAL_BASE + 1, SIGNAL_BASE + 65)
_TENSES_PATTERN = re.compile(r"\[(?P<present>[^|]*)\|(?P<past>[^]]*)\]")


def is_own_exit(finding: Finding) -> bool:
    """Return whether a process exited with a failure code, rather than being killed or stopped."""
    return finding.symptom is Symptom.EXITED and is_failure_code(finding.value)


def is_failure_code(code: float | None) -> bool:
    """Return whether an exit code indicates a program error or a crash signal such as SIGSEGV."""
    if code in CRASH_SIGNALS:
        return True
    if code is None or code in EXIT_CODES_OF_STOP:
        return False
    return code not in _EXIT_CODES_OF_SIGNALS


def format_figure(value: float | None) -> str:
    """Format a value as an integer if it is 10 or more, and otherwise with two significant digits."""
    if value is None:
        return ""
    return f"{value:,.0f}" if abs(value) >= 10 else f"{value:.2g}"


def describe_finding(finding: Finding, *, is_past: bool, by_pronoun: bool = False, noun: str = "container") -> str:
    """Describe a finding as a clause.

    Args:
        by_pronoun: Refer to the component as "it", because it was just named.
    """
    name = finding.component
    if by_pronoun:
        references = {"it": "it", "its": "its", "container": f"its {noun}"}
    else:
        references = {"it": f"{name}", "its": f"{name}'s", "container": f"{noun} {name}"}

    tense = r"\g<past>" if is_past else r"\g<present>"
    template = _TENSES_PATTERN.sub(tense, SYMPTOMS[finding.symptom].template)
    return template.format(
        value=format_figure(finding.value),
        baseline=format_figure(finding.baseline),
        other=EndReason.find_label(finding.other),
        **references,
    )
