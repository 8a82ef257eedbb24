"""Short labels for a component's state as seen by each source, and glyphs and styles for its overall status."""

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.component_health import Condition, evaluate_component, evaluate_components
from console.model.health.component_status import FROZEN, ComponentStatus, LinkState
from console.model.observation import Reach
from console.model.servers.state import Instance, PdStore, Probe
from console.model.view import View
from console.monitor.impact.cluster_status import build_cluster_status

from .formatting import format_age, format_milliseconds
from .styled_text import Span

_DOCKER_STYLES = {"running": "t", "restarting": "warn", "paused": "warn", "created": "warn", "unknown": "dim"}
_PD_STYLES = {"Up": "t", "Serving": "t", "Disconnected": "warn", "Down": "bad", "Offline": "warn", "Tombstone": "dim"}
_MEMBER_PROBES = ("ping", "health", "members", "stores", "leader")
HEARTBEAT_PERIOD_S = 10.5  # Stores send a heartbeat every 10s, and PD is polled every 0.5s.
LATE_HEARTBEAT_S = 12.0  # PD does not report Disconnected until 20s.
SLOW_RTT_FACTOR = 5  # Relative to the baseline round-trip time.
MIN_SLOW_RTT_MS = 50.0


def describe_instance(instance: Instance | None, engine_asked: bool = False) -> Span:
    """Return a label for the instance state, such as `running`, `exited 137` or `paused`.

    If there is no instance, the label is `absent` if the engine was queried, and a dash otherwise.
    """
    if instance is None:
        return ("absent" if engine_asked else "—", "dim")
    word = instance.state
    if word == "unobservable":
        return ("unseen", "dim")  # The engine is unreachable, so the instance may still be running.
    if word in ("exited", "dead") and instance.exit_code is not None:
        word = f"{word} {instance.exit_code}"
    elif word == "running" and instance.networks == ():
        return ("no network", "bad")
    elif word == "running" and instance.unhealthy:
        return ("unhealthy", "warn")
    if instance.oom and instance.state != "running":
        word = "oom-killed"
    return (word, _DOCKER_STYLES.get(instance.state, "bad"))


def describe_probe(probe: Probe | None, now: float) -> Span:
    """Return a label for the probe result, such as `ok 0.4ms` or `refused 3s`, or a dash if there is none."""
    if probe is None or probe.reach is Reach.UNKNOWN:
        return ("—", "dim")
    if probe.reach is Reach.OK:
        if probe.rtt_ms is None:
            return ("ok", "t")
        baseline_ms = probe.baseline_rtt_ms
        is_slow = baseline_ms and probe.rtt_ms > max(MIN_SLOW_RTT_MS, SLOW_RTT_FACTOR * baseline_ms)
        return (f"ok {format_milliseconds(probe.rtt_ms)}", "warn" if is_slow else "t")
    tone = "warn" if probe.reach is Reach.ERROR or probe.misses == 1 else "bad"  # A single miss may be a fluke.
    return (f"{probe.reach.label} {format_age(now - probe.since)}", tone)


def find_member_probe(cluster: Cluster, member: str) -> Probe | None:
    """Return the probe result to show for a PD member, preferring endpoints in the order of `_MEMBER_PROBES`."""
    probes = cluster.get_probes(member)
    for name in _MEMBER_PROBES:
        if name in probes:
            return probes[name]
    return probes[min(probes)] if probes else None


def measure_heartbeat_age_s(pd: PdStore, now: float) -> float | None:
    """Return the seconds since the store's last heartbeat according to PD, or None if unknown.

    The age advances between polls only if the heartbeat was already overdue in PD's last response. Otherwise, a new
    heartbeat may have arrived since.
    """
    if pd.beat_at is None:
        return None
    was_overdue = pd.at - pd.beat_at > LATE_HEARTBEAT_S
    measured_at = now if was_overdue else pd.at
    return max(0.0, measured_at - pd.beat_at)


def describe_pd_state(pd: PdStore | None) -> Span:
    """Return the store state reported by PD, in lowercase."""
    if pd is None or pd.state is None:
        return ("—", "dim")
    kind = f" {pd.engine}" if pd.engine else ""  # Set for non-TiKV storage engines.
    return (f"{pd.state.lower()}{kind}", _PD_STYLES.get(pd.state, "warn"))


def describe_heartbeat(pd: PdStore | None, now: float) -> Span:
    """Return the age of the store's last heartbeat, or `<10s` until the next one is due.

    A late heartbeat is highlighted before PD reports the store as Disconnected.
    """
    age_s = measure_heartbeat_age_s(pd, now) if pd is not None else None
    if age_s is None:
        return ("—", "dim")
    if age_s <= HEARTBEAT_PERIOD_S:
        return (f"<{format_age(HEARTBEAT_PERIOD_S)}", "dim")
    return (format_age(age_s), "warn" if age_s > LATE_HEARTBEAT_S else "dim")


def count_healthy_votes(name: str, cluster: Cluster) -> Span:
    """Return how many other PD members report this one as healthy, such as `2 of 2`.

    Reports from members that are themselves considered lost are not counted.
    """
    lost_members = {health.name for health in evaluate_components(cluster, Role.PD) if health.is_unresponsive}
    other_members = (member for other, member in cluster.members.items() if other != name and other not in lost_members)
    votes = [member.health[name] for member in other_members if name in member.health]
    if not votes:
        return ("—", "dim")
    healthy_votes = sum(votes)
    if healthy_votes == len(votes):
        tone = "t"
    elif healthy_votes == 0:
        tone = "bad"
    else:
        tone = "warn"
    return (f"{healthy_votes} of {len(votes)}", tone)


def choose_status_tone(component_status: ComponentStatus) -> str:
    if component_status.is_over:
        return "info"
    is_cut = component_status.link_state in (LinkState.CUT, LinkState.UNUSED)
    return "bad" if is_cut and component_status.is_confirmed else "warn"


def choose_status_glyph(component_status: ComponentStatus) -> Span:
    """Return the glyph for a status. The glyphs can be distinguished without color."""
    tone = choose_status_tone(component_status)
    glyph = {"bad": "✖", "warn": "▲", "info": "○"}[tone]
    return ("‖" if component_status.word == FROZEN.word else glyph, tone)


def choose_glyph(view: View, name: str) -> Span:
    """Return a server's status glyph. If it has no known problem, the glyph shows whether it is confirmed healthy."""
    status = build_cluster_status(view)
    if (component_status := status.unhealthy_components.get(name)) is not None:
        return choose_status_glyph(component_status)
    return ("●", "ok") if is_confirmed_healthy(view, name) else ("○", "dim")


def is_confirmed_healthy(view: View, name: str) -> bool:
    """Return whether a server has no known problem and current observations show that it is healthy."""
    status = build_cluster_status(view)
    if status.is_unknown or name in status.unhealthy_components:
        return False
    if name in view.cluster.members:
        role = Role.PD
    elif name in view.cluster.instances:
        role = view.cluster.instances[name].role
    else:
        role = Role.STORE
    return evaluate_component(view.cluster, name, role).condition is Condition.WELL


def list_injected_kinds(view: View) -> dict[str, str]:
    """Map each component to the comma-separated fault types that this console has injected into it."""
    kinds_by_component: dict[str, list[str]] = {}
    for injection in view.begun:
        for target in injection.targets:
            kinds_by_component.setdefault(target.service, []).append(injection.kind)
    return {component: ",".join(filter(None, kinds)) for component, kinds in kinds_by_component.items()}
