"""Test that the size options reach the scratch lab of every command that starts one."""

from __future__ import annotations

import pytest

from console.cli.main import run
from console.faults.scratch import lifecycle
from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec

APP_TEST = ["app", "test", "--url", "http://127.0.0.1:1/"]


@pytest.fixture
def specs(monkeypatch: pytest.MonkeyPatch) -> list[ScratchSpec]:
    requested = []

    async def refuse(_name: str, request: lifecycle.ScratchRequest, **_: object) -> None:
        requested.append(request.spec)
        raise PlatformError("no lab in this test")

    monkeypatch.setattr(lifecycle, "plan_lab", refuse)
    return requested


@pytest.mark.parametrize(
    ("command", "program"),
    [
        (["up", "--scratch"], []),
        (["experiment", "run", "domain-n-1"], []),
        (["experiment", "tune", "domain-n-1"], []),
        (APP_TEST, ["--", "true"]),
    ],
)
def test_size_options_reach_the_lab(specs: list[ScratchSpec], command: list[str], program: list[str]) -> None:
    assert run([*command, "--tidb", "2", "--zones", "4", *program]) == ExitCode.NOT_RUN
    assert specs == [ScratchSpec(stores=4, tidb=2, zones=4)]


@pytest.mark.parametrize("command", [["up"], ["experiment", "run", "domain-n-1", "--sim"]])
def test_tidb_requires_a_scratch_lab(specs: list[ScratchSpec], command: list[str]) -> None:
    assert run([*command, "--tidb", "2"]) == ExitCode.USAGE
    assert specs == []
