"""Process faults, which kill, stop or pause servers, and the composite faults built on them."""

from console.model.component import Role
from console.model.fault import ANY_SERVER, STORE_OR_PD, Fault, Param, SameAs
from console.model.health.component_status import DEAD, FROZEN, ComponentStatus, build_down_status
from console.model.vocabulary import FaultType

STOP_GRACE_S = 30.0  # TiKV takes up to 25s to shut down gracefully
TIUP_GRACE_S = 90.0  # systemd's default stop timeout

PROCESS_FAULTS = (
    Fault(
        kind=FaultType.KILL,
        family="process",
        title="Kill",
        signature="exit code 137, connections refused; its leaders move, and PD reports it, after 10-20s by default",
        help="Kills the process with SIGKILL; revert restarts it.",
        targets=ANY_SERVER,
        ends_process=True,
        status=DEAD,
        is_hard_failure=True,
        is_shown_by_state=True,
        has_store_symptoms=True,
    ),
    Fault(
        kind=FaultType.STOP,
        family="process",
        title="Stop",
        signature="exit code 0 or 143; since TiKV 8.5.5, leaders move first, with little client impact",
        help="Stops the process gracefully; revert restarts it.",
        targets=ANY_SERVER,
        params=(
            Param("grace", default=STOP_GRACE_S, low=0, high=60, unit="s", help="time until SIGKILL"),
            Param(
                "down_time",
                default=0,
                low=0,
                high=600,
                unit="s",
                help="time until PD replaces its replicas; 0: unchanged",
            ),
        ),
        ends_process=True,
        status=build_down_status("stopped"),
        is_hard_failure=True,
        is_shown_by_state=True,
        has_store_symptoms=True,
    ),
    Fault(
        kind=FaultType.PAUSE,
        family="process",
        title="Pause",
        signature="connections are accepted but get no response; its leaders move after the election timeout",
        help="Pauses the process, leaving its sockets open; revert resumes it.",
        targets=ANY_SERVER,
        status=FROZEN,
        is_hard_failure=True,
        is_shown_by_state=True,
        has_store_symptoms=True,
    ),
    Fault(
        kind=FaultType.RESTART,
        family="process",
        title="Restart",
        signature="down for seconds, then a new start time; PD may never notice",
        help="Restarts the process once; no revert is needed.",
        targets=ANY_SERVER,
        params=(Param("grace", default=STOP_GRACE_S, low=0, high=60, unit="s", help="time until SIGKILL"),),
        default_duration_s=60,
        momentary=True,
        ends_process=True,
        status=build_down_status("restarting"),
        is_hard_failure=True,
        has_store_symptoms=True,
    ),
    Fault(
        kind=FaultType.CRASH_LOOP,
        family="process",
        title="Crash loop",
        signature="repeated exits with code 137 within a minute; PD state flaps or stays Disconnected",
        help="Kills and restarts the process repeatedly; it then stays down until revert.",
        targets=ANY_SERVER,
        params=(
            Param("times", default=4, low=2, high=20, unit="deaths", help="number of kills"),
            Param("every", default=4, low=1, high=30, unit="s", help="interval between kills"),
        ),
        failure_type="crash",
        ends_process=True,
        status=build_down_status("crash loop"),
        is_hard_failure=True,
        has_store_symptoms=True,
    ),
    Fault(
        kind=FaultType.LONG_ABSENCE,
        family="process",
        title="Long absence",
        signature="same as kill; after restart it receives a snapshot of every region written while it was down",
        help=(
            "Keeps a store down past Raft log retention. Lowers log retention on the other stores to simulate "
            "hours of downtime. Revert restores their limit, restarts the store and counts snapshots."
        ),
        targets=(Role.STORE,),
        params=(
            Param("log_limit", default=20, low=11, high=100_000, unit="entries", help="leader Raft log retention"),
        ),
        default_duration_s=60,
        ends_process=True,
        status=ComponentStatus("far behind"),
        also_diagnosed_as=FaultType.KILL,  # indistinguishable until the store restarts
    ),
)

COMPOSITE_FAULTS = (
    Fault(
        kind=FaultType.QUORUM_LOSS,
        family="composite",
        title="PD quorum loss",
        signature="PD requests that need a leader fail; transactions block on their next TSO request; RawKV continues",
        help=(
            "Pauses a majority of PD members. Target: majority. Requires --allow-quorum-loss and a high enough "
            "blast radius limit."
        ),
        targets=(Role.PD,),
        majority=True,
        default_duration_s=60,
        is_hard_failure=True,
        is_shown_by_state=True,
    ),
    Fault(
        kind=FaultType.ROLLING_RESTART,
        family="composite",
        title="Rolling restart",
        signature="a series of brief outages; leaders move away and back; nothing stays down",
        help=(
            "Restarts the targets one at a time: PD (leader last), stores, then TiDB. "
            "Target: all (of one role) or a percentage. The kill switch "
            "stops it after the current restart. A workload that fails to reconnect is restarted."
        ),
        targets=(*STORE_OR_PD, Role.TIDB),
        params=(
            Param("grace", default=TIUP_GRACE_S, low=0, high=300, unit="s", help="time until SIGKILL for each target"),
            Param("evict", default=0, low=0, high=1, unit="", help="1 moves leaders away first, as TiUP does"),
        ),
        one_by_one=True,
        also_diagnosed_as=FaultType.EVICTION,
        default_duration_s=600,
        momentary=True,
        ends_process=True,
        same_as=SameAs(
            FaultType.RESTART,
            "each restart is a separate incident that lists the earlier ones",
            "other components of the same role restart in turn",
        ),
    ),
)
