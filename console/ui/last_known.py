"""The last known cluster state, which panes show dimmed while the console cannot observe the cluster."""

from msgspec.structs import asdict

from console.model.cluster import Cluster
from console.model.health.cluster_level import Level
from console.model.health.reachability import MIN_DOWN_SILENCE_S
from console.model.view import View
from console.util.structs import replace

MAX_PLAYBACK_STEP_S = 5.0  # At normal speed, a larger gap between replay views counts as a seek.


class StaleView(View, frozen=True, kw_only=True):
    """A view whose cluster state is unknown, paired with the last view in which it was known."""

    known: View

    @property
    def age_s(self) -> float:
        """The age of the last known state, in seconds."""
        return self.now - self.known.now

    def restore_known_state(self) -> View:
        """Return the last known cluster state combined with the console's current state, such as its active faults."""
        live_fields = {name: getattr(self, name) for name in View.__struct_fields__}
        return replace(
            View(**live_fields),
            now=self.known.now,  # With the current time, every source would appear silent.
            cluster=self.known.cluster,
            level=self.known.level,
            impact=self.known.impact,
            incidents=self.known.incidents,
            verdicts=self.known.verdicts,
            diagnosis=self.known.diagnosis,
        )


class LastKnownState:
    """Remembers the last view with a known cluster state."""

    def __init__(self) -> None:
        self._known: View | None = None
        self._previous: View | None = None

    def attach_to(self, view: View) -> View:
        """Return a `StaleView` if the cluster state is unknown but was known earlier. Otherwise return `view`."""
        if self._previous is not None and not _is_continuous(self._previous, view):
            self._known = None
        self._previous = view
        if view.level is not Level.BLIND:
            if not _may_be_losing_contact(view.cluster):
                self._known = view if view.cluster.stores and not view.starting else None
            return view
        return view if self._known is None else StaleView(**asdict(view), known=self._known)


def _may_be_losing_contact(cluster: Cluster) -> bool:
    """Return whether a port has just started to fail, and no server has responded since the latest failure."""
    if cluster.contact.failing_since is None:
        return False
    failure_times = (cluster.get_port_probe(name).down_since for name in cluster.probes)
    return any(t is not None and cluster.t - t < MIN_DOWN_SILENCE_S for t in failure_times)


def _is_continuous(previous: View, view: View) -> bool:
    """Return whether the state remembered from `previous` may be shown with `view`.

    Returns False if a replay has jumped to a different time, or if diagnoses were visible in `previous` and are now
    hidden.
    """
    if view.is_opinion_hidden and not previous.is_opinion_hidden:
        return False
    if view.playback is None:
        return True
    return 0 <= view.now - previous.now <= MAX_PLAYBACK_STEP_S * max(1.0, view.playback.speed)
