"""Judges whether a drill's deed was done, from the same view of cluster and console that the learner has."""

from __future__ import annotations

from console.model.cluster_level import is_console_delayed, is_load_stalled
from console.model.component_health import list_failing
from console.model.fault import Injection
from console.model.measures import MEASURES_BY_NAME, measure_baseline_ops
from console.model.view import View

from . import drill_score
from .drill import Deed

MIN_HEALTHY_S = 3.0  # the cluster has to be healthy for this long
HYPOTHESIS_RECOVERY_S, HYPOTHESIS_SHARE = 5.0, 0.5  # the hypothesis to refute: half the throughput is back after 5 s
EARLY_ABORT_SHARE = 0.3  # the share for aborting an experiment before there was a reason
MIN_REFUTING_CHECKS = 4  # consecutive checks that refute the hypothesis


class DeedWatch:
    """Checks the view at every beat until `result` is decided. `before`: the view when the drill began."""

    def __init__(self, deed: Deed, before: View) -> None:
        self._deed = deed
        self._earlier_ids = {i.id for i in before.injections}
        self._started = {name: box.started for name, box in before.cluster.containers.items()}
        self._usual = measure_baseline_ops(before.cluster) or 0.0
        self._well_since: float | None = None
        self._refuting_checks, self._refuted = 0, False
        self._running = False  # whether a fault was injected when the deed became due
        self._checked_at = 0.0
        self.due: float | None = None  # second of the session clock from which the deed is due
        self.result: drill_score.DeedResult | None = None

    def start(self, view: View) -> None:
        """Start the time limit of the deed."""
        self.due = self._checked_at = view.now
        self._running = bool(view.active)
        self._started = {name: box.started for name, box in view.cluster.containers.items()}

    def check_view(self, view: View) -> None:
        """Check the present view."""
        if self.result is not None or self.due is None:
            return
        step, self._checked_at = view.now - self._checked_at, view.now
        if is_console_delayed(view.cluster):
            self.due += step  # the learner does not lose time to a busy machine
        late = view.now - self.due > self._deed.within
        judges = {
            "repair": self._judge_repair,
            "abort": self._judge_abort,
            "inject": self._judge_injection,
            "refute": self._judge_refutation,
        }
        self.result = judges[self._deed.does](view)
        if self.result is None and late:
            self.result = drill_score.DeedResult(0.0, f"not done within {self._deed.within:.0f} s")

    def _format_duration(self, view: View) -> str:
        return f"after {view.now - (self.due or view.now):.0f} s"

    def _judge_repair(self, view: View) -> drill_score.DeedResult | None:
        if list_failing(view.cluster) or is_load_stalled(view.cluster) or view.now - (self.due or 0.0) < MIN_HEALTHY_S:
            self._well_since = None
            return None
        self._well_since = view.now if self._well_since is None else self._well_since
        if view.now - self._well_since < MIN_HEALTHY_S:
            return None
        restarted = [n for n, box in view.cluster.containers.items() if box.started > self._started.get(n, 0)]
        if restarted:
            return drill_score.DeedResult(0.25, f"healthy again, but {', '.join(restarted)} was restarted needlessly")
        return drill_score.DeedResult(1.0, f"healthy again {self._format_duration(view)}, and nothing was restarted")

    def _judge_abort(self, view: View) -> drill_score.DeedResult | None:
        if not self._running:
            return (
                drill_score.DeedResult(EARLY_ABORT_SHARE, "it was aborted before there was a reason")
                if view.injections
                else None
            )
        if view.active:
            return None
        return drill_score.DeedResult(1.0, f"everything was reverted {self._format_duration(view)}")

    def _list_new_injections(self, view: View) -> list[Injection]:
        return [i for i in view.injections if i.id not in self._earlier_ids]

    def _judge_injection(self, view: View) -> drill_score.DeedResult | None:
        """Judge the injections only after their revert, because a fault that stays is not a small one."""
        injections = self._list_new_injections(view)
        if not injections or any(i.state.live for i in injections):
            return None
        mistakes = []
        for i in injections:
            mistakes += [f"{i.kind} does not answer the question"] if i.kind not in self._deed.faults else []
            mistakes += [f"{len(i.targets)} targets, one suffices"] if len(i.targets) > 1 else []
            duration_s = i.expires_wall - i.began_wall
            mistakes += [f"it could have lasted {duration_s:.0f} s"] if duration_s > self._deed.seconds + 1 else []
        mistakes += [f"{len(injections)} injections, one suffices"] if len(injections) > 1 else []
        share = max(0.0, 1.0 - 0.5 * len(mistakes))
        return drill_score.DeedResult(share, "; ".join(mistakes) or "one target, a short time, and reverted")

    def _judge_refutation(self, view: View) -> drill_score.DeedResult | None:
        live = [i for i in self._list_new_injections(view) if i.state.live and i.called is not None]
        if self._refuted and not view.active:
            return drill_score.DeedResult(1.0, f"refuted and reverted {self._format_duration(view)}")
        since = min((view.now - (i.called or view.now) for i in live), default=0.0)
        now = MEASURES_BY_NAME["throughput"].read_cluster(view.cluster)
        is_low = since > HYPOTHESIS_RECOVERY_S and now is not None and now < HYPOTHESIS_SHARE * self._usual
        self._refuting_checks = self._refuting_checks + 1 if is_low else 0
        self._refuted = self._refuted or self._refuting_checks >= MIN_REFUTING_CHECKS
        return None
