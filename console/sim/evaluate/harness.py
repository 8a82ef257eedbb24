"""Runs evaluation cases in parallel processes and aggregates the results into a JSON-serializable object."""

import multiprocessing
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ProcessPoolExecutor

from msgspec import to_builtins

from console import __version__

from .eval_case import EvalCase
from .figures import (
    EvalResult,
    SequenceFigures,
)
from .flight import DETECTION_MODES, FlightResult, run_flight
from .score import score_flight, summarize_baselines, summarize_flights
from .sequences import run_sequence, summarize_sequences
from .simulated_observer import Style

DEFAULT_PROCESSES = 2
Progress = Callable[[int, int, FlightResult], None]


class FlightError(Exception):
    """An evaluation case raised an exception. The message identifies the case."""


def build_quiet_case(seed: int, hours: float, style: Style = "session") -> EvalCase:
    """Build a long-running case with background noise but no fault."""
    load = ("target", "full", "idle")[seed % 3]
    return EvalCase(
        "steady",
        act="nothing",
        target="all-stores",
        severity="full",
        load=load,
        seed=seed,
        lasts_s=hours * 3600.0,
        control=True,
        style=style,
    )


def run_flights(
    cases: Sequence[EvalCase], *, processes: int = DEFAULT_PROCESSES, progress: Progress | None = None
) -> list[FlightResult]:
    """Run all cases, longest first, and return the results in input order.

    With `processes=1`, the cases run in the current process.
    """
    modes = DETECTION_MODES
    order = sorted(range(len(cases)), key=lambda i: -cases[i].lasts_s)
    results: dict[int, FlightResult] = {}

    def add_result(index: int, flight: FlightResult) -> None:
        if flight.error:
            raise FlightError(f"{flight.case.title}: {flight.error}")
        results[index] = flight
        if progress is not None:
            progress(len(results), len(cases), flight)

    if processes <= 1 or len(cases) <= 1:
        for index in order:
            add_result(index, run_flight_safely(cases[index], modes))
    else:
        context = multiprocessing.get_context("spawn")
        with ProcessPoolExecutor(processes, mp_context=context) as pool:
            work = pool.map(run_flight_safely, [cases[i] for i in order], [modes] * len(order))
            for index, one in zip(order, work, strict=True):
                add_result(index, one)
    return [results[i] for i in range(len(cases))]


def run_sequences(seeds: Sequence[int], *, processes: int = DEFAULT_PROCESSES) -> SequenceFigures:
    """Run one fault sequence per seed and return the aggregated metrics."""
    if processes <= 1 or len(seeds) <= 1:
        return summarize_sequences([run_sequence(seed) for seed in seeds])
    with ProcessPoolExecutor(processes, mp_context=multiprocessing.get_context("spawn")) as pool:
        return summarize_sequences(list(pool.map(run_sequence, seeds)))


def run_flight_safely(case: EvalCase, modes: Sequence[str]) -> FlightResult:
    """Run a case and capture any exception in the result, so the parent process can report which case failed."""
    try:
        return run_flight(case, modes)
    except Exception as error:  # noqa: BLE001 - reported by the harness with the name of the flight
        return FlightResult(case, "", {}, {}, 0.0, error=f"{type(error).__name__}: {error}")


def build_result(
    flights: Sequence[FlightResult], modes: Iterable[str] = DETECTION_MODES, seeds: Sequence[int] = ()
) -> EvalResult:
    """Score the runs in each mode and aggregate the metrics."""
    out: EvalResult = {
        "version": __version__,
        "seeds": list(seeds),
        "simulated_s": round(sum(f.simulated_s for f in flights), 1),
        "modes": {},
        "busy": {},
        "baselines": summarize_baselines(flights),
        "flights": [],
    }
    for mode in modes:
        rows = [score_flight(f, mode) for f in flights]
        out["modes"][mode] = summarize_flights([r for r in rows if not r.busy])
        if any(r.busy for r in rows):
            out["busy"][mode] = summarize_flights([r for r in rows if r.busy])
        out["flights"] += [{"mode": mode, **to_builtins(r)} for r in rows]
    return out
