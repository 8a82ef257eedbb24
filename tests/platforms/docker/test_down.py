"""Test that `down` removes only a lab that `up` started."""

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.monitor.observe.instance_facts import DATA_LABEL
from console.platforms.docker import commands


@pytest.mark.parametrize(
    ("labels", "volumes", "config", "is_removed"),
    [
        pytest.param([{DATA_LABEL: "raw"}], [], "", True, id="its own lab"),
        pytest.param([], [], "", True, id="nothing is left"),
        pytest.param([{"chaos-console.allow": "true"}], [], "", False, id="a project that only allows faults"),
        pytest.param([], ["shop_pd0"], "", False, id="volumes of unknown origin"),
        pytest.param([{DATA_LABEL: "raw"}], [], "[safety]\nread_only = true\n", False, id="read-only"),
    ],
)
def test_down_checks_ownership(tmp_path: Path, monkeypatch, *, labels, volumes, config, is_removed) -> None:
    (tmp_path / "config.toml").write_text(config)
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", str(tmp_path / "config.toml"))
    rows = [{"Id": "a", "Labels": each} for each in labels]
    engine = SimpleNamespace(
        read_version=AsyncMock(),
        list_containers=AsyncMock(return_value=rows),
        list_volumes=AsyncMock(return_value=volumes),
    )
    calls = []

    async def run_compose(*words):
        calls.append(words)
        rows.clear()
        yield "removed"

    monkeypatch.setattr(commands, "_request_engine", lambda send: send(engine))
    monkeypatch.setattr(commands, "run_compose", run_compose)
    monkeypatch.setattr(commands, "_revert_all", AsyncMock())
    monkeypatch.setattr(commands, "close_removed_lab", AsyncMock(return_value=[]))

    code = run(["down", "--project", "shop", "--volumes"])
    assert (code, bool(calls)) == ((ExitCode.OK, True) if is_removed else (ExitCode.REFUSED, False))
