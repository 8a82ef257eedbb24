"""Test that the size options reach the scratch lab (a disposable cluster) of every command that starts one."""

import pytest

from console.cli.main import run
from console.faults.scratch import lifecycle
from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec

APP_TEST = ["app", "test", "--url", "http://127.0.0.1:1/"]


@pytest.fixture
def specs(monkeypatch: pytest.MonkeyPatch) -> list[ScratchSpec]:
    """Record the spec of each requested lab and fail its start, so the command exits with NOT_RUN."""
    requested = []

    async def refuse(_name: str, request: lifecycle.ScratchRequest, **_: object) -> None:
        requested.append(request.spec)
        raise PlatformError("no lab in this test")

    monkeypatch.setattr(lifecycle, "plan_lab", refuse)
    return requested


@pytest.mark.thorough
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
    assert specs == [ScratchSpec(stores=4, tidb=2, zones=4)]  # Each zone needs a store.


@pytest.mark.parametrize(
    ("words", "tidb"),
    [
        pytest.param(["--", "app", "root@tcp({sql})/test"], 2, id="SQL placeholder"),
        pytest.param(["--", "sh", "-c", "app -P $SQL_PORT"], 2, id="SQL variable"),
        pytest.param(["--verify", "audit {sql_host}", "--", "app"], 2, id="placeholder in --verify"),
        pytest.param(["--only", "tidb-kill", "--", "app"], 2, id="TiDB scenario"),
        pytest.param(["--tidb", "1", "--", "app", "{sql}"], 1, id="explicit count wins"),
        pytest.param(["--", "sh", "-c", "app -h $SQL_HOST"], 0, id="variable that the user has already set"),
        pytest.param(["--", "app", "{pd}"], 0, id="KV app"),
    ],
)
def test_sql_placeholder_starts_two_tidb_servers(
    specs: list[ScratchSpec], monkeypatch: pytest.MonkeyPatch, words: list[str], tidb: int
) -> None:
    monkeypatch.setenv("SQL_HOST", "127.0.0.1")
    monkeypatch.delenv("SQL_PORT", raising=False)
    assert run([*APP_TEST, *words]) == ExitCode.NOT_RUN
    assert specs == [ScratchSpec(tidb=tidb)]


@pytest.mark.parametrize(
    "options",
    [["--tidb", "0"], ["--tidb", "2", "--sql", "127.0.0.1:1"]],
    ids=["SQL app without TiDB", "new TiDB and an existing endpoint"],
)
def test_contradictory_sql_options_start_no_lab(specs: list[ScratchSpec], options: list[str]) -> None:
    assert run([*APP_TEST, *options, "--", "app", "{sql}"]) == ExitCode.USAGE
    assert specs == []


@pytest.mark.thorough
@pytest.mark.parametrize("command", [["up"], ["experiment", "run", "domain-n-1", "--project", "lab"]])
def test_tidb_cannot_be_added_to_an_existing_cluster(specs: list[ScratchSpec], command: list[str]) -> None:
    """`up` without --scratch, and --project, both select a Compose project instead of a scratch lab."""
    assert run([*command, "--tidb", "2"]) == ExitCode.USAGE
    assert specs == []
