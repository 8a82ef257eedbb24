"""Sets up the context for an evaluation question: a simulated cluster in virtual time, and its stored history."""

import asyncio
import time
from collections.abc import Mapping
from random import Random

from msgspec import Struct, to_builtins

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.experiments import library
from console.experiments.parser import read_document
from console.experiments.validation import check_experiment
from console.extras.advisor.fact import FactSources
from console.model.experiment import Experiment, MeasuredLoad, Run, Status
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.health.component_health import list_serving_stores
from console.model.incidents.ticket import TicketAct
from console.model.view import View
from console.session.history.run_reports import Reports
from console.session.history.text_search import TextSearch
from console.session.history.tickets import Tickets
from console.sim.evaluate.staged_faults import ACT_BY_NAME, choose_targets
from console.storage import Database, runs, tickets
from console.util.structs import replace

from .question_file import AskedWorld, PastRun, PastTicket

ASSESSMENT_LAB = "assessment"
DAY_S = 86_400.0


class Moment(Struct, frozen=True):
    """The simulated cluster's state at the time a question is asked."""

    view: View | None
    names: Mapping[str, str]  # the values of the question's placeholders


def simulate_world(world: AskedWorld) -> Moment:
    """Inject the scenario's faults in virtual time, and return the resulting state.

    This starts its own event loop, so it cannot be called from a running one.
    """
    return run_in_virtual_time(_simulate_world(world)) if world.cluster else Moment(None, {})


async def _simulate_world(world: AskedWorld) -> Moment:
    async with open_virtual_session(world.seed) as session:
        lab = get_world_lab(session)
        hit: list[str] = []
        for event in sorted(world.event, key=lambda e: e.at):
            await asyncio.sleep(max(0.0, event.at - session.now()))
            if event.injected:
                result = await session.operations.inject(InjectionRequest(event.act, event.target))
                assert not isinstance(result, Refusal), result
                hit = [i.component for i in result]
                continue
            lab.advance_world()
            chosen_targets = choose_targets(lab.world, event.target, Random(f"{world.name}/{world.seed}"))
            ACT_BY_NAME[event.act](lab.world, chosen_targets, event.severity)
            hit = [c.service for c in chosen_targets]
        await asyncio.sleep(world.wait)
        view = session.view()
        healthy_stores = [s for s in list_serving_stores(view.cluster) if s not in hit]
        names = {
            "hit": next(iter(hit), ""),
            "leader": view.cluster.leader or "",
            "other": next(iter(healthy_stores), ""),
        }
        return Moment(view, names)


async def build_ground(world: AskedWorld, moment: Moment, db: Database) -> FactSources:
    """Write the scenario's past tickets and runs to `db`, and return the advisor's fact sources."""
    for past in world.ticket:
        await _add_ticket(db, past)
    for past_run in world.run:
        await _add_run(db, past_run)
    view = moment.view
    is_restricted = world.disarmed or world.read_only
    if view is not None and is_restricted:
        reason = world.read_only
        view = replace(view, disarmed=world.disarmed, read_only=bool(reason), read_only_reason=reason)
    if world.exam and view is not None:  # hide diagnoses, as the drill screen does
        view = replace(view, incidents=(), verdicts={}, timeline=(), diagnosis=None)
    lookups = (Tickets(db, ASSESSMENT_LAB), Reports(db), TextSearch(db))
    return FactSources(lambda: view, *lookups, in_drill=world.exam, db=db, lab=ASSESSMENT_LAB)


async def _add_ticket(db: Database, past: PastTicket) -> None:
    began = time.time() - past.days_ago * DAY_S
    diagnosis = {
        "fault": past.fault,
        "component": past.component,
        "confidence": 0.9,
        "narrative": f"{past.fault} was seen.",
    }
    snapshot = tickets.IncidentSnapshot(
        lab=ASSESSMENT_LAB,
        project="tikvlab",
        mode="SIMULATED",
        component=past.component,
        symptom=past.fault,
        severity="critical",
        began_wall=began,
        now_wall=began + 1,
        evidence=("seen",),
        diagnosis=diagnosis,
    )
    name = await tickets.record_incident(db, "assessment", snapshot)
    if past.note:
        await tickets.apply_act(db, "somebody", name, TicketAct.NOTE, past.note)
    await tickets.record_end(db, "assessment", name, began + past.seconds, "over")


async def _add_run(db: Database, past: PastRun) -> None:
    path = library.find_experiment(past.experiment)
    experiment = check_experiment(read_document(path)) if path is not None else None
    assert isinstance(experiment, Experiment), past.experiment
    began = time.time() - past.days_ago * DAY_S
    loads = (
        [
            to_builtins(
                MeasuredLoad("peak", percent=None, offered=None, reached=past.peak, latency_ms=1.0, errors_percent=0.0)
            )
        ]
        if past.peak is not None
        else []
    )
    name = time.strftime(f"%Y%m%dT%H%M%SZ-{past.experiment}", time.gmtime(began))
    result = Run(
        id=name,
        experiment=experiment,
        status=Status(past.status),
        rollback=Outcome.COMPLETE,
        why=past.why,
        project="tikvlab",
        mode="SIMULATED",
        began_wall=began,
        ended_wall=began + 90,
    )
    await runs.add_run(db, result, "", {"chaos-console": {"loads": loads}}, past.why)
