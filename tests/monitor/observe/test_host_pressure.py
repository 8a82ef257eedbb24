"""Test the host load metrics, including systems that report only some of them."""

import asyncio
from pathlib import Path

import pytest

from console.model.observation import Observation
from console.monitor.observe import host_pressure as host
from console.monitor.observe.clock import Clock
from console.monitor.state import fold_all


async def read_pressure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pressure: str | None, *stats: str
) -> list[Observation]:
    """Return one observation per `/proc/stat` text in `stats`, or a single one with that file missing.

    `pressure` is the text of `/proc/pressure/cpu`, or None if the file is missing.
    """
    files = {"PRESSURE_FILE": tmp_path / "cpu", "STAT_FILE": tmp_path / "stat"}
    for name, path in files.items():
        monkeypatch.setattr(host, name, path)
    if pressure is not None:
        files["PRESSURE_FILE"].write_text(pressure)
    observations: list[Observation] = []
    source = host.HostSource(Clock(), observations.append)
    for line in stats or ("",):
        if line:
            files["STAT_FILE"].write_text(line)
        await source._emit_figures()
    await asyncio.sleep(0)
    return observations


async def test_pressure_and_stolen_time_are_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pressure_text = (
        "some avg10=37.25 avg60=1.00 avg300=0.10 total=123\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
    )
    # The eighth number is steal time: 20 of the 100 ticks between the two readings.
    first, second = "cpu  100 0 0 900 0 0 0 0 0 0\n", "cpu  150 0 0 930 0 0 0 20 0 0\n"
    observations = await read_pressure(tmp_path, monkeypatch, pressure_text, first, second)
    assert observations[-1].data["pressure"] == 37.2  # "some avg10", rounded
    assert observations[-1].data["stolen"] == 20.0
    assert fold_all(observations).observer.pressure == 37.2


@pytest.mark.parametrize("pressure", [None, "", "some avg10=much\n"], ids=["no file", "empty file", "invalid number"])
async def test_unavailable_metrics_are_omitted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pressure: str | None
) -> None:
    (seen,) = await read_pressure(tmp_path, monkeypatch, pressure)
    assert set(seen.data) <= {"load"}  # the load average comes from the real host, if it has one
