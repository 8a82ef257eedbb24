"""The symptom table, which defines each symptom's signal, evidence strength, timing and message."""

import re
from collections.abc import Mapping
from enum import Enum, Flag, IntEnum, auto
from functools import cached_property, partial

from msgspec import Struct

from console.model.crash import CRASH_SIGNALS, SIGNAL_BASE, EndReason
from console.model.incidents.incident import DetectionSource, Finding
from console.model.vocabulary import FaultType, Symptom
from console.util.structs import replace


class EvidenceStrength(IntEnum):
    """How strongly a symptom indicates its cause, strongest first. Fusion assigns findings in this order."""

    FACT = auto()  # the platform or PD reports the cause directly
    LOAD = auto()  # increased load, which affects every store
    DIRECT = auto()  # direct evidence that lasts as long as the cause
    LOCAL_EFFECT = auto()  # effect of a cause on the same component; opens an incident only if there is none
    SHARED_EFFECT = auto()  # like LOCAL_EFFECT, but can also result from other components of the same role
    HINT = auto()  # helps the diagnosis, but never opens an incident


DIRECT_OR_STRONGER = (EvidenceStrength.FACT, EvidenceStrength.LOAD, EvidenceStrength.DIRECT)
SHARED_OR_WEAKER = (EvidenceStrength.SHARED_EFFECT, EvidenceStrength.HINT)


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
    PATH = auto()  # round-trip times and packet loss, as the kernel measures them
    METRICS = auto()  # store metrics
    WAITS = auto()  # wait times from store metrics
    LINKS = auto()  # store-to-store probe durations
    REQUESTS = auto()  # store request counters
    MEMBERS = auto()  # PD member responses and health reports
    PD = auto()  # store states and settings from the PD leader
    HEARTBEATS = auto()
    SCORES = auto()  # disk slow scores
    CLIENT = auto()  # client logs and stalls
    PERFORMANCE = auto()  # client throughput and latency
    READS = auto()  # read probe results

    @cached_property
    def source(self) -> DetectionSource:
        """The source that provides this signal."""
        return _SOURCE_BY_SIGNAL.get(self, DetectionSource.PROBE)


_SOURCE_BY_SIGNAL = {
    **dict.fromkeys((Signal.STATE, Signal.ENGINE, Signal.TRAFFIC), DetectionSource.DOCKER),
    **dict.fromkeys((Signal.MEMBERS, Signal.PD, Signal.HEARTBEATS, Signal.SCORES), DetectionSource.PD),
    **dict.fromkeys((Signal.CLIENT, Signal.PERFORMANCE, Signal.READS), DetectionSource.WORKLOAD),
}


class Timing(Struct, frozen=True):
    """How closely a symptom's timing follows its cause, in seconds.

    `is_exact` is False for periodically sampled signals. Exact times take precedence over sampled ones.
    """

    slack_s: float  # maximum difference between the two onsets
    late_s: float = 0.0  # the symptom can begin this long after the cause ends
    confirm_s: float = 3.5  # duration required to confirm an incident without a second source
    is_exact: bool = True
    unseen_s: float = 0.0  # how long the cause can exist before the signal is sampled


MOMENT_S = 3.0  # two signals report the same event within this time

# Timing presets, named after how the symptom is observed.
_REPORTED = Timing(slack_s=MOMENT_S, confirm_s=0.0)
_ON_REFUSAL = Timing(slack_s=15.0, late_s=MOMENT_S, confirm_s=1.0)
_PER_RESPONSE = Timing(slack_s=10.0, late_s=1.0)
_KERNEL_COUNTED = Timing(slack_s=10.0, late_s=1.0, confirm_s=0.0)  # kernel counters need no confirmation
_SAMPLED = Timing(slack_s=15.0, late_s=MOMENT_S, is_exact=False)
_SAMPLED_TWICE = replace(_SAMPLED, confirm_s=8.0)  # any process on the host can distort a single scrape
_SAMPLED_CONFIRMED = replace(_SAMPLED, confirm_s=0.0)  # the detector has already waited
_SAMPLED_LATE = replace(_SAMPLED_TWICE, late_s=15.0)
_SAMPLED_IN_CATCH_UP = replace(_SAMPLED_TWICE, late_s=45.0)  # a recovered store is getting its leaders back
_SAMPLED_AFTER_RETRIES = replace(_SAMPLED, slack_s=25.0)  # extra load shows only after client retries end
_SLOW_GAUGE = Timing(slack_s=30.0, late_s=15.0, is_exact=False)  # a store reads its quota every ten seconds
_ON_ELECTION = Timing(slack_s=15.0, late_s=15.0, confirm_s=0.0)
_ON_ERROR = Timing(slack_s=15.0, late_s=MOMENT_S)
_SQL_WINDOW = Timing(slack_s=10.0, late_s=5.0, confirm_s=0.0)  # the detector has already waited
_IMMEDIATE = Timing(slack_s=MOMENT_S, late_s=MOMENT_S)
_SUSTAINED_TREND = Timing(slack_s=10.0, late_s=MOMENT_S, confirm_s=15.0, is_exact=False)
_DISK_SPACE_CHECK = Timing(slack_s=70.0, is_exact=False, unseen_s=60.0)  # a store checks its disk space once a minute
_LAGGING_REPLICAS = Timing(slack_s=20.0, late_s=25.0, is_exact=False)
_LEADER_TRANSFER = Timing(slack_s=MOMENT_S, late_s=15.0, is_exact=False)

_NO_KIND = Kind(0)
_PROCESS_KINDS = Kind.OUTAGE | Kind.PATH | Kind.CPU | Kind.MEMORY  # these affect everything a process does
_WORK_KINDS = _PROCESS_KINDS | Kind.DISK | Kind.LOAD
_RAFT_KINDS = _PROCESS_KINDS | Kind.DISK | Kind.PEER_LINK
_HARMFUL_KINDS = ~Kind.SETTING


class SymptomRow(Struct, frozen=True):
    """The properties of one symptom.

    In `template`, `[is|was]` gives the present and past tense. `{it}`, `{its}` and `{container}` refer to the
    component. `{value}` and `{baseline}` are the finding's numbers. `{detail}` is whatever text the detector reported
    (`Finding.other`), such as a component name, a state or a whole clause.
    """

    strength: EvidenceStrength
    signal: Signal
    timing: Timing
    indicates: Kind  # the kind of cause that the symptom indicates
    side_effect_of: Kind  # other kinds that can produce it
    template: str


def _build_row(
    strength: EvidenceStrength,
    signal: Signal,
    timing: Timing,
    *,
    indicates: Kind,
    side_effect_of: Kind = _NO_KIND,
    template: str,
) -> SymptomRow:
    return SymptomRow(
        strength=strength,
        signal=signal,
        timing=timing,
        indicates=indicates,
        side_effect_of=side_effect_of,
        template=template,
    )


def _fact(signal: Signal, indicates: Kind, template: str) -> SymptomRow:
    return SymptomRow(
        strength=EvidenceStrength.FACT,
        signal=signal,
        timing=_REPORTED,
        indicates=indicates,
        side_effect_of=_NO_KIND,
        template=template,
    )


def _hint(signal: Signal, timing: Timing = _SAMPLED, *, side_effect_of: Kind, template: str) -> SymptomRow:
    return _build_row(
        EvidenceStrength.HINT, signal, timing, indicates=_NO_KIND, side_effect_of=side_effect_of, template=template
    )


def _client_error(template: str, strength: EvidenceStrength = EvidenceStrength.LOCAL_EFFECT) -> SymptomRow:
    return SymptomRow(
        strength=strength,
        signal=Signal.CLIENT,
        timing=_ON_ERROR,
        indicates=Kind.CLIENT_LINK,
        side_effect_of=_RAFT_KINDS | Kind.LOAD,
        template=f"the client {template}",
    )


_direct = partial(_build_row, EvidenceStrength.DIRECT)
_local_effect = partial(_build_row, EvidenceStrength.LOCAL_EFFECT)
_shared_effect = partial(_build_row, EvidenceStrength.SHARED_EFFECT)

# fmt: off
SYMPTOMS: Mapping[Symptom, SymptomRow] = {
    Symptom.CRASHED: _fact(Signal.STATE, Kind.OUTAGE, '{it} crashed with "{detail}"'),
    Symptom.EXITED: _fact(Signal.STATE, Kind.OUTAGE, "{container} {detail}"),
    Symptom.RESTARTING: _fact(Signal.STATE, Kind.OUTAGE, "{container} [keeps|kept] restarting"),
    Symptom.STOPPING: _fact(Signal.ENGINE, Kind.OUTAGE, "{container} got a stop signal"),
    Symptom.OOM: _fact(Signal.ENGINE, Kind.OUTAGE, "{it} was OOM-killed at its memory limit"),
    Symptom.PAUSED: _fact(Signal.ENGINE, Kind.OUTAGE, "{container} [is|was] paused"),
    Symptom.NO_NETWORK: _fact(Signal.ENGINE, Kind.OUTAGE, "{container} [is|was] running without a network"),
    Symptom.CPU_LIMITED: _fact(Signal.ENGINE, Kind.CPU, "{its} CPU limit was cut to {detail}"),
    Symptom.MEMORY_LIMITED: _fact(Signal.ENGINE, Kind.MEMORY, "{its} memory limit was cut to {value} MiB"),
    Symptom.EVICTED: _fact(Signal.PD, Kind.SETTING, "a PD scheduler [is evicting|evicted] all leaders from {it}"),
    Symptom.HELD_AS_SLOW: _fact(Signal.PD, Kind.SETTING, "PD {detail} {it} because it was slow"),
    Symptom.STORE_LIMITED: _fact(
        Signal.PD, Kind.SETTING, "{its} store limit was cut from {baseline} to {value} peers/min"),
    Symptom.SCHEDULING_STOPPED: _fact(Signal.PD, Kind.SETTING, "PD's {detail}"),
    Symptom.LEADERS_SHUFFLED: _fact(Signal.PD, Kind.SETTING, "PD [runs|ran] shuffle-leader-scheduler"),
    Symptom.REGIONS_SHUFFLED: _fact(Signal.PD, Kind.SETTING, "PD [runs|ran] shuffle-region-scheduler"),
    Symptom.REGIONS_MERGED: _fact(Signal.PD, Kind.SETTING, "PD [runs|ran] random-merge-scheduler"),
    Symptom.UNPLACED: _fact(
        Signal.PD, Kind.SETTING, "placement rules [require|required] {value} replicas per region on {baseline} stores"),
    Symptom.SNAPSHOTS_NEEDED: _fact(
        Signal.METRICS, _NO_KIND, "{it} received snapshots for {value} of its regions"),
    Symptom.VIOLATION: _fact(Signal.CLIENT, _NO_KIND, "{detail}"),

    Symptom.FOREIGN_LOAD: SymptomRow(
        strength=EvidenceStrength.LOAD, signal=Signal.REQUESTS, timing=_SAMPLED_AFTER_RETRIES,
        indicates=Kind.LOAD, side_effect_of=_NO_KIND, template="store load [is|was] {value} times the workload's rate"),

    Symptom.REFUSED: _direct(
        Signal.PORT, _ON_REFUSAL, indicates=Kind.OUTAGE, template="{it} [refuses|refused] connections"),
    Symptom.CLOSED: _direct(
        Signal.PORT, _ON_REFUSAL, indicates=Kind.OUTAGE, template="{it} closed an open connection"),
    Symptom.SILENT: _direct(
        Signal.TIMEOUT, _PER_RESPONSE, indicates=Kind.OUTAGE, side_effect_of=_PROCESS_KINDS,
        template="{its} port [does|did] not respond"),
    Symptom.UNREACHABLE: _direct(
        Signal.TIMEOUT, _PER_RESPONSE, indicates=Kind.OUTAGE, side_effect_of=_PROCESS_KINDS,
        template="{it} [is|was] unreachable"),
    Symptom.NO_LINES: _direct(
        Signal.CLIENT, _PER_RESPONSE, indicates=Kind.OUTAGE, template="{it} [produces|produced] no output"),
    Symptom.PATCHY: _direct(
        Signal.TIMEOUT, _PER_RESPONSE, indicates=Kind.PATH, side_effect_of=_WORK_KINDS,
        template="{value}% of requests to {it} [time|timed] out"),
    Symptom.DELAYED: _direct(
        Signal.DELAY, _PER_RESPONSE, indicates=Kind.PATH, side_effect_of=_WORK_KINDS,
        template="{it} [responds|responded] in {value}ms (baseline {baseline}ms)"),
    Symptom.RESENDS: _direct(
        Signal.PATH, _KERNEL_COUNTED, indicates=Kind.PATH, side_effect_of=Kind.OUTAGE,
        template="packets to {it} [are|were] lost or retransmitted"),
    Symptom.FAR: _direct(
        Signal.PATH, _KERNEL_COUNTED, indicates=Kind.PATH, side_effect_of=Kind.OUTAGE,
        template="the RTT to {it} [is|was] {value}ms"),
    Symptom.RPC_LATENCY: _direct(
        Signal.DELAY, _SAMPLED, indicates=Kind.PATH, side_effect_of=Kind.OUTAGE | Kind.CPU | Kind.MEMORY,
        template="TiDB's network latency to {it} [is|was] {value}ms (baseline {baseline}ms)"),
    Symptom.PEERS_SLOW: _direct(
        Signal.LINKS, _SAMPLED, indicates=Kind.PATH, side_effect_of=_WORK_KINDS | _RAFT_KINDS,
        template="{its} links to the other stores [are|were] slow"),
    Symptom.PEERS_LOST: _direct(
        Signal.METRICS, _SAMPLED, indicates=Kind.PEER_LINK, side_effect_of=_PROCESS_KINDS,
        template="the other stores [report|reported] {it} as unreachable"),
    Symptom.THROTTLED: _direct(
        Signal.ENGINE, _KERNEL_COUNTED, indicates=Kind.CPU,
        template="{it} [is|was] CPU-throttled {value}% of its busy time"),
    Symptom.FEWER_CORES: _direct(
        Signal.METRICS, _SLOW_GAUGE, indicates=Kind.CPU,
        template="{its} CPU quota fell from {baseline} cores to {value}"),
    Symptom.DISK_WAITS: _direct(
        Signal.WAITS, _SAMPLED_TWICE, indicates=Kind.DISK, side_effect_of=_WORK_KINDS & ~Kind.PATH,
        template="{its} Raft log writes [take|took] {value}ms (baseline {baseline}ms)"),
    Symptom.DISK_HANGS: _direct(
        Signal.METRICS, _SAMPLED_CONFIRMED, indicates=Kind.DISK,
        template="{it} [responds|responded] but [completes|completed] no writes"),
    Symptom.DISK_FULL: _direct(
        Signal.METRICS, _DISK_SPACE_CHECK, indicates=Kind.DISK, template="{it} [reports|reported] a full disk"),
    Symptom.NO_SPACE: _direct(
        Signal.PD, _DISK_SPACE_CHECK, indicates=Kind.DISK, template="PD [reports|reported] no space on {it}"),
    Symptom.LEADER_UNSTABLE: _direct(
        Signal.MEMBERS, _PER_RESPONSE, indicates=Kind.SETTING,
        template="the PD leader changed {value} times, to {detail}"),

    Symptom.HEARTBEAT_LATE: _local_effect(
        Signal.HEARTBEATS, _SAMPLED, indicates=Kind.PD_LINK | Kind.OUTAGE, side_effect_of=_PROCESS_KINDS | Kind.DISK,
        template="PD [gets|got] no heartbeat from {it}"),
    Symptom.DISCONNECTED: _local_effect(
        Signal.HEARTBEATS, _SAMPLED, indicates=Kind.PD_LINK | Kind.OUTAGE, side_effect_of=_PROCESS_KINDS | Kind.DISK,
        template="PD [reports|reported] {it} as {detail}"),
    Symptom.LEADER_MOVED: _local_effect(
        Signal.MEMBERS, _ON_ELECTION, indicates=Kind.SETTING, side_effect_of=_RAFT_KINDS,
        template="PD leadership moved from {it} to {detail}"),
    Symptom.CLIENT_REFUSED: _client_error("had its connection refused by {it}"),
    Symptom.CLIENT_RESET: _client_error("had its connection reset by {it}"),
    Symptom.CLIENT_NO_SUCH_HOST: _client_error("[cannot|could not] resolve {it}"),
    Symptom.CLIENT_TIMED_OUT: _client_error("[times|timed] out connecting to {it}"),
    Symptom.CLIENT_KEEPALIVE: _client_error("[gets|got] no keepalive response from {it}"),

    Symptom.CLIENT_DEADLINE: _client_error("[times|timed] out waiting for {it}", EvidenceStrength.SHARED_EFFECT),
    Symptom.SLOW: _shared_effect(
        Signal.DELAY, _SUSTAINED_TREND, indicates=Kind.PATH | Kind.CPU, side_effect_of=_WORK_KINDS,
        template="{it} often [responds|responded] in {value}ms (baseline {baseline}ms)"),
    Symptom.CPU_WAITS: _shared_effect(
        Signal.WAITS, _SAMPLED_LATE, indicates=Kind.CPU, side_effect_of=_WORK_KINDS | _RAFT_KINDS,
        template="{its} requests [wait|waited] {value}ms for a thread (baseline {baseline}ms)"),
    Symptom.COMMIT_WAITS: _shared_effect(
        Signal.WAITS, _SAMPLED_IN_CATCH_UP, indicates=Kind.PATH | Kind.DISK, side_effect_of=_WORK_KINDS | _RAFT_KINDS,
        template="{its} commits [take|took] {value}ms (baseline {baseline}ms)"),
    Symptom.SLOW_SCORE: _shared_effect(
        Signal.SCORES, _SAMPLED, indicates=Kind.DISK, side_effect_of=_WORK_KINDS | _RAFT_KINDS,
        template="{its} slow score [is|was] {value} (1 is healthy)"),
    Symptom.NETWORK_SCORE: _shared_effect(
        Signal.PD, _SAMPLED_LATE, indicates=Kind.PEER_LINK | Kind.PATH, side_effect_of=_PROCESS_KINDS,
        template="the other stores [report|reported] slow links to {it}"),
    Symptom.PEERS_PENDING: _shared_effect(
        Signal.PD, _LAGGING_REPLICAS, indicates=Kind.PEER_LINK, side_effect_of=_RAFT_KINDS,
        template="{it} lost leaders that PD did not transfer, and replicas [are|were] lagging"),
    Symptom.UNHEALTHY: _shared_effect(
        Signal.MEMBERS, _ON_ERROR, indicates=Kind.OUTAGE, side_effect_of=_RAFT_KINDS,
        template="{detail} [cannot|could not] reach {it}"),
    Symptom.LEADER_LOST: _shared_effect(
        Signal.MEMBERS, _ON_ERROR, indicates=Kind.OUTAGE, side_effect_of=_RAFT_KINDS,
        template="no PD member [can|could] reach the leader"),
    Symptom.HOST_WAITS: _shared_effect(
        Signal.METRICS, _SAMPLED_LATE, indicates=Kind.LOAD, side_effect_of=_HARMFUL_KINDS,
        template="latency on all stores [is|was] at least {value} times baseline"),
    Symptom.STALLED: _shared_effect(
        Signal.CLIENT, _IMMEDIATE, indicates=_HARMFUL_KINDS, template="{detail} [are|were] stalled"),
    Symptom.SQL_ERRORS: _shared_effect(
        Signal.CLIENT, _SQL_WINDOW, indicates=_HARMFUL_KINDS,
        template="[about|up to] {value}% of SQL statements [fail|failed]"),
    Symptom.SQL_LOGINS_FAIL: _shared_effect(
        Signal.CLIENT, _SQL_WINDOW, indicates=_HARMFUL_KINDS, template="SQL logins [are failing|failed]"),
    Symptom.SQL_STUCK: _shared_effect(
        Signal.CLIENT, _SQL_WINDOW, indicates=_HARMFUL_KINDS, template="SQL statements [are|were] slow"),
    Symptom.APP_DOWN: _shared_effect(
        Signal.CLIENT, _SQL_WINDOW, indicates=_HARMFUL_KINDS,
        template="no statement of {detail} [succeeds|succeeded]"),
    Symptom.SQL_ENDPOINT_DOWN: _shared_effect(
        Signal.READS, _SQL_WINDOW, indicates=_HARMFUL_KINDS, template="new connections to {detail} [fail|failed]"),
    Symptom.SQL_ENDPOINT_UNREACHABLE: _shared_effect(
        Signal.READS, _SQL_WINDOW, indicates=_HARMFUL_KINDS, template="the console [cannot|could not] reach {detail}"),
    Symptom.UNSERVED: _shared_effect(
        Signal.READS, _IMMEDIATE, indicates=_HARMFUL_KINDS,
        template="{value} of {detail} sampled regions [are|were] unavailable, most led by {it}"),
    Symptom.READS_SLOW: _shared_effect(
        Signal.PERFORMANCE, _SUSTAINED_TREND, indicates=_HARMFUL_KINDS,
        template="a read from {it} [takes|took] {value}ms (baseline {baseline}ms)"),
    Symptom.FALLEN: _shared_effect(
        Signal.PERFORMANCE, _IMMEDIATE, indicates=_HARMFUL_KINDS,
        template="throughput [is|was] {value} ops/s (baseline {baseline})"),
    Symptom.CLIENT_SLOW: _shared_effect(
        Signal.PERFORMANCE, _SUSTAINED_TREND, indicates=_HARMFUL_KINDS,
        template="client latency [is|was] {value}ms (baseline {baseline}ms)"),

    Symptom.HANGS: _hint(
        Signal.TIMEOUT, side_effect_of=_PROCESS_KINDS, template="{it} still [accepts|accepted] direct connections"),
    Symptom.OUT_OF_REACH: _hint(
        Signal.TIMEOUT, side_effect_of=_PROCESS_KINDS,
        template="packets sent to {its} direct address [are|were] lost"),
    Symptom.SEEN_BY_PD: _hint(
        Signal.TIMEOUT, side_effect_of=_PROCESS_KINDS, template="PD still [hears|heard] from {it}"),
    Symptom.LONG_TAIL: _hint(
        Signal.DELAY, side_effect_of=_WORK_KINDS | _RAFT_KINDS,
        template="some of {its} responses [take|took] {value}ms"),
    Symptom.ALL_LATE: _hint(
        Signal.DELAY, side_effect_of=_NO_KIND, template="most components [are|were] slow at the same time"),
    Symptom.QUEUED: _hint(
        Signal.PATH, side_effect_of=_PROCESS_KINDS, template="{its} packets [are|were] queued for up to {value}ms"),
    Symptom.CAPPED: _hint(
        Signal.ENGINE, side_effect_of=_PROCESS_KINDS | Kind.CLIENT_LINK,
        template="{it} [sends|sent] a {detail} {value} kB/s"),
    Symptom.PD_LOST: _hint(
        Signal.METRICS, side_effect_of=_PROCESS_KINDS | Kind.PD_LINK, template="{its} requests to PD [fail|failed]"),
    Symptom.LEADERS_LEFT: _hint(
        Signal.PD, _LEADER_TRANSFER, side_effect_of=_RAFT_KINDS | Kind.SETTING,
        template="{its} leaders moved to {detail}"),
    Symptom.LEADER_GONE: _hint(
        Signal.MEMBERS, side_effect_of=Kind.OUTAGE, template="requests forwarded to the leader [fail|failed]"),
    Symptom.CLOSING: _hint(
        Signal.MEMBERS, side_effect_of=Kind.OUTAGE, template="{it} [is|was] starting or shutting down"),
    Symptom.ALL_BUSY: _hint(
        Signal.REQUESTS, side_effect_of=Kind.LOAD, template="the extra load [goes|went] to all stores with leaders"),
    Symptom.ONE_BUSY: _hint(
        Signal.REQUESTS, side_effect_of=Kind.LOAD, template="nearly all additional load [goes|went] to {detail}"),
    Symptom.CARRIES_ALL: _hint(
        Signal.CLIENT, side_effect_of=_HARMFUL_KINDS, template="{detail} was serving nearly all client traffic"),
    # A client notices a long-broken connection only when leaders move to that store, so this is only a hint.
    Symptom.CLIENT_NO_CONNECTION: _client_error("[has|had] no usable connection to {it}", EvidenceStrength.HINT),
    Symptom.CLIENT_BUSY: _client_error("[gets|got] ServerIsBusy from {it}", EvidenceStrength.HINT),
    Symptom.CLIENT_PD_ERROR: _client_error("[gets|got] errors from {it}", EvidenceStrength.HINT),
}
# fmt: on
ORDERLY_ENDS = (FaultType.STOP, FaultType.RESTART, FaultType.PLANNED)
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
        detail=EndReason.find_label(finding.other),  # other text passes through unchanged
        **references,
    )
