"""Finds contradictions in an experiment run by comparing the hypothesis, the diagnosis, PD, and the report."""

from collections.abc import Iterator, Mapping, Sequence

from console.model.experiment import Status
from console.model.incidents.incident import DetectionSource
from console.model.results.run_facts import RunFacts
from console.storage.runs import StoredRun
from console.util.formatting import compact_units

from .claim import Claim, Contradiction

_SOURCE_NAMES: dict[str, str] = {
    DetectionSource.DOCKER: "the engine",
    DetectionSource.PROBE: "the console's probes",
    DetectionSource.WORKLOAD: "the client",
}


def find_contradictions(run: StoredRun) -> list[Contradiction]:
    """Return the contradictions in a run. Each one is already resolved by the run's measurements."""
    facts = run.facts
    return [
        *_check_hypothesis(run, facts),
        *_check_control_plane(facts),
        *_check_diagnosis(run, facts),
        *_check_radius(run, facts),
    ]


def _read_names(facts: RunFacts, key: str) -> list[str]:
    value = facts.get(key)
    if not isinstance(value, Sequence) or isinstance(value, str):
        return []
    return [str(name) for name in value]


def _check_hypothesis(run: StoredRun, facts: RunFacts) -> Iterator[Contradiction]:
    if run.status != Status.REJECTED:
        return
    expected = _read_title(run) or "the steady state holds"
    operator = Claim("operator", expected, run.source or run.experiment)
    failed = [c for c in facts.get("criteria") or () if isinstance(c, Mapping) and c.get("passed") is False]
    for criterion in failed:
        criterion_text = compact_units(str(criterion.get("criterion")))
        actual = compact_units(str(criterion.get("actual")))
        report = Claim("report", f"{criterion_text} did not hold", f"{run.folder}/report.md")
        proposal = f"follow the report's recommendations and run it again, or accept {actual} in the criterion"
        yield Contradiction(
            "the hypothesis", operator, report, f"measure it: {criterion_text}", f"it was {actual}", proposal=proposal
        )
    if not failed:
        report = Claim("report", run.why, f"{run.folder}/report.md")
        proposal = "find the weakest fault that the cluster tolerates, and limit the hypothesis to it"
        yield Contradiction(
            "the hypothesis", operator, report, "measure the steady state again", run.why, proposal=proposal
        )


def _read_title(run: StoredRun) -> str:
    experiment = run.journal.get("experiment")
    hypothesis = experiment.get("steady-state-hypothesis") if isinstance(experiment, Mapping) else None
    return str(hypothesis.get("title") or "") if isinstance(hypothesis, Mapping) else ""


def _check_control_plane(facts: RunFacts) -> Iterator[Contradiction]:
    """Yield a contradiction if PD missed a failure that another source detected."""
    seen_s = facts.get("seen_s")
    if not isinstance(seen_s, Mapping) or not seen_s or DetectionSource.PD.value in seen_s:
        return
    first, after = min(seen_s.items(), key=lambda s: float(s[1]))
    target = ", ".join(_read_names(facts, "intended")) or "the target"
    counted_by = _SOURCE_NAMES.get(str(first), str(first))
    yield Contradiction(
        f"the health of {target}",
        Claim("PD", f"no problem with {target}", "no report from PD during the run"),
        Claim(counted_by, f"{target} fails", f"detected after {float(after):.1f}s"),
        f"probe {target} directly",
        f"it stopped responding normally; {counted_by} detected that after {float(after):.1f}s",
        proposal=f"do not rely on PD for this failure: alert on the findings of {counted_by}",
    )


def _check_diagnosis(run: StoredRun, facts: RunFacts) -> Iterator[Contradiction]:
    """Yield a contradiction if the diagnosis does not match the injected fault.

    The `explained` fact ends with a verdict that marks the kind, component, and time as correct or incorrect.
    """
    diagnosis, colon, verdict = str(facts.get("explained") or "").rpartition(": ")
    if not colon or "✗" not in verdict:
        return
    yield Contradiction(
        "the failed component",
        Claim("rules", diagnosis, "the console's diagnosis, made without knowledge of the injection"),
        Claim(
            "operator", f"the fault was in {', '.join(_read_names(facts, 'intended'))}", f"the journal of run {run.id}"
        ),
        "check the injection journal",
        verdict,
        proposal="trust the journal, and check this diagnosis before acting on it in a real incident",
    )


def _check_radius(run: StoredRun, facts: RunFacts) -> Iterator[Contradiction]:
    intended_components = _read_names(facts, "intended")
    deviated_components = _read_names(facts, "deviated")
    if unintended_components := [c for c in deviated_components if c not in intended_components]:
        yield Contradiction(
            "the blast radius",
            Claim(
                "operator",
                f"it affects only {', '.join(intended_components) or 'nothing'}",
                run.source or run.experiment,
            ),
            Claim("report", f"{', '.join(unintended_components)} deviated too", f"{run.folder}/report.md"),
            "compare each component with its own baseline",
            f"{len(unintended_components)} beyond the intended",
            proposal=(
                f"plan for {', '.join(unintended_components)} to be affected too, "
                "or remove the dependency on the target"
            ),
        )
