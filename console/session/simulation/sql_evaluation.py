"""Scores the diagnosis of simulated SQL outages. Unlike other cases, they need a session, which probes and inspects."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from console.monitor.observe.supervised_source import run_concurrently
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import SIMULATED_SQL_SERVERS, Options
from console.sim.evaluate.figures import SqlOutageScore
from console.sim.evaluate.sql_outages import SQL_OUTAGES, OutsideClient
from console.util.virtual_time import run_in_virtual_time

from .world_lab import WorldLab

BASELINE_S = 30.0
OUTAGE_S = 20.0
MAX_DETECTION_S = 10.0


async def run_sql_outage(
    name: str, seed: int, home: Path, note_peak: Callable[[Session], None] | None = None
) -> tuple[Session, float]:
    """Run one case in virtual time. Return the closed session, and the time at which the outage began.

    If `note_peak` is given, it is called at the end of the outage, and the cluster then recovers.
    """
    session = await open_session(Options(sim=True, tidb=SIMULATED_SQL_SERVERS, seed=seed, home=home))
    try:
        await session.start()
        assert session.actor is not None
        lab = session.actor.lab
        assert isinstance(lab, WorldLab)
        client = OutsideClient(lab.world, lab.run_in_world)
        async with run_concurrently("client", client.run()):
            await asyncio.sleep(BASELINE_S)
            began = session.now()
            await SQL_OUTAGES[name].begin(client)
            await asyncio.sleep(OUTAGE_S)
            if note_peak is not None:
                note_peak(session)
                client.end_outage()
                await asyncio.sleep(OUTAGE_S)
    finally:
        await session.close("evaluation finished")
    return session, began


def score_sql_outage(name: str, seed: int) -> SqlOutageScore:
    """A case is correct if it gives exactly the expected incident in time, and keeps it after the recovery."""
    at_peak: list[tuple[str, str]] = []
    with TemporaryDirectory(prefix="chaos-eval-") as home:
        session, began = run_in_virtual_time(
            run_sql_outage(name, seed, Path(home), lambda live: at_peak.extend(_list_diagnoses(live)))
        )
    expected = SQL_OUTAGES[name].expected
    found = _list_diagnoses(session)
    has_recovered = all(each.incident.ended is not None for each in session.diagnosed)
    detected_s = min((round(each.incident.opened - began, 1) for each in session.diagnosed), default=None)
    is_in_time = detected_s is None or 0 <= detected_s <= MAX_DETECTION_S
    return {
        "name": name,
        "seed": seed,
        "diagnosis": ", ".join(f"{fault} on {component}" for fault, component in found) or "no incident",
        "detected_s": detected_s,
        "is_correct": is_in_time and has_recovered and found == at_peak == ([] if expected is None else [expected]),
    }


def _list_diagnoses(session: Session) -> list[tuple[str, str]]:
    return [(each.diagnosis.fault, each.diagnosis.component) for each in session.diagnosed]
