"""The faults that end or freeze processes, one at a time or several together."""

from __future__ import annotations

from console.model.component import Role
from console.model.fault import ANY_SERVER, STORE_OR_PD, Fault, Param, SameAs
from console.model.health.component_status import DEAD, FROZEN, ComponentStatus, build_down_status
from console.model.vocabulary import FaultWord

STOP_GRACE_S = 30.0  # a real TiKV needs up to 25 s to stop in order

PROCESS_FAULTS = (
    Fault(
        kind=FaultWord.KILL,
        family="process",
        title="Kill",
        signature="exit code 137, connections refused at once; throughput dips only if it led; PD reports it after "
        "10-20 s",
        help="The process dies as in a crash; it is started again on revert.",
        targets=ANY_SERVER,
        ends_process=True,
        status=DEAD,
    ),
    Fault(
        kind=FaultWord.STOP,
        family="process",
        title="Stop",
        signature="leaders leave first, then exit code 0 or 143; clients notice little or nothing",
        help="The process shuts down in order; it is started again on revert.",
        targets=ANY_SERVER,
        params=(
            Param("grace", default=STOP_GRACE_S, low=0, high=60, unit="s", help="time until SIGKILL"),
            Param(
                "down_time",
                default=0,
                low=0,
                high=600,
                unit="s",
                help="until PD repairs a store's replicas; 0: no change",
            ),
        ),
        ends_process=True,
        status=build_down_status("stopped"),
    ),
    Fault(
        kind=FaultWord.PAUSE,
        family="process",
        title="Pause",
        signature="connections are accepted and never answered; throughput falls to zero within a second",
        help="All threads are frozen; sockets stay open. Resumed on revert.",
        targets=ANY_SERVER,
        status=FROZEN,
    ),
    Fault(
        kind=FaultWord.RESTART,
        family="process",
        title="Restart",
        signature="gone and back within seconds under a new start time; PD may never notice",
        help="The process is stopped and started once; there is nothing to revert.",
        targets=ANY_SERVER,
        params=(Param("grace", default=STOP_GRACE_S, low=0, high=60, unit="s", help="time until SIGKILL"),),
        default_duration_s=60,
        momentary=True,
        ends_process=True,
        status=build_down_status("restarting"),
    ),
    Fault(
        kind=FaultWord.CRASH_LOOP,
        family="process",
        title="Crash loop",
        signature="several deaths with code 137 within a minute; PD flickers or stays Disconnected",
        help="The process dies and comes back repeatedly; it is left dead at the end and started on revert.",
        targets=ANY_SERVER,
        params=(
            Param("times", default=4, low=2, high=20, unit="deaths", help="how often it dies"),
            Param("every", default=4, low=1, high=30, unit="s", help="from one death to the next"),
        ),
        failure_type="crash",
        ends_process=True,
        status=build_down_status("crash loop"),
    ),
    Fault(
        kind=FaultWord.LONG_ABSENCE,
        family="process",
        title="Long absence",
        signature="as a kill; on its return it gets a snapshot of every region that was written to meanwhile",
        help="A store dies, and misses more than the Raft logs keep. The others keep short logs meanwhile, so that "
        "seconds of writes have the effect of hours. The revert restores their limit, starts the store, and counts the "
        "snapshots.",
        targets=(Role.STORE,),
        params=(
            Param(
                "log_limit", default=20, low=11, high=100_000, unit="entries", help="a leader's Raft log keeps so many"
            ),
        ),
        default_duration_s=60,
        ends_process=True,
        status=ComponentStatus("far behind"),
        also_diagnosed_as=FaultWord.KILL,  # until its store returns
    ),
)

COMPOSITE_FAULTS = (
    Fault(
        kind=FaultWord.QUORUM_LOSS,
        family="composite",
        title="PD quorum loss",
        signature="PD answers nothing that needs a leader; reads and writes stop at the next timestamp",
        help="A majority is killed at once. Target: majority. Needs --allow-quorum-loss and a blast radius that large.",
        targets=(Role.PD,),
        majority=True,
        default_duration_s=60,
    ),
    Fault(
        kind=FaultWord.ROLLING_RESTART,
        family="composite",
        title="Rolling restart",
        signature="one short gap after another, in order; leaders move away and back; nothing stays down",
        help="The targets restart one after the other. Target: all (of its kind), or a share. "
        "The kill switch ends it after the one under way. "
        "A load generator that does not reconnect is started again.",
        targets=STORE_OR_PD,
        params=(Param("grace", default=STOP_GRACE_S, low=0, high=60, unit="s", help="time until SIGKILL, each"),),
        one_by_one=True,
        default_duration_s=600,
        momentary=True,
        ends_process=True,
        same_as=SameAs(
            FaultWord.RESTART,
            "each restart is an incident of its own, which names the restarts before it",
            "other components of the same role restart in turn",
        ),
    ),
)
