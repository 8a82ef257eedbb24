"""Test `up --scratch` with realistic TiKV and PD config files.

A scratch lab is a disposable cluster that manages its own names, paths, addresses and security. It drops those keys,
and any that `--set KEY=VALUE` cannot express, such as quoted keys and arrays of tables. It lists both on stderr.
"""

import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest

from console.cli.main import run
from console.faults.scratch.lifecycle import ScratchRequest
from console.model.exit_codes import ExitCode
from console.model.scratch import ScratchSpec
from console.platforms.docker import commands

TIKV_TOML = """# Zürich
[server]
addr = "10.0.0.7:20160"
labels = { zone = "z1", "topology.io/rack" = "r1" }
[storage]
data-dir = "/srv/tikv"
block-cache.capacity = "256MB"
[raftstore]
raft-log-gc-count-limit = 137
apply-pool-size = 3
[security]
ca-path = "ca.pem"
"""
PD_TOML = """name = "pd-1"
initial-cluster-state = "existing"
[schedule]
leader-schedule-limit = 8
[[label-property.reject-leader]]
key = "zone"
"""
Up = Callable[..., tuple[int, str]]


@pytest.fixture
def specs(monkeypatch: pytest.MonkeyPatch) -> list[ScratchSpec]:
    """Record the spec of each requested lab instead of starting it."""
    started = []

    async def start(request: ScratchRequest, _timeout_s: float) -> int:
        started.append(request.spec)
        return 0

    monkeypatch.setattr(commands, "start_kept_lab", start)
    return started


@pytest.fixture
def up(tmp_path: Path, capsys: pytest.CaptureFixture[str], specs: list[ScratchSpec]) -> Up:
    """Return a function that runs `up --scratch` with a config file, and returns the exit code and stderr."""

    def run_up(option: str, content: bytes, *more: str) -> tuple[int, str]:
        (tmp_path / "own.toml").write_bytes(content)
        return run(["up", "--scratch", *more, option, str(tmp_path / "own.toml")]), capsys.readouterr().err

    return run_up


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_store_config_is_passed_without_paths_and_addresses(up: Up, specs: list[ScratchSpec], encoding: str) -> None:
    content = TIKV_TOML.replace("\n", "\r\n").encode(encoding)
    code, errors = up("--config", content, "--set", "raftstore.apply-pool-size=1")
    config = tomllib.loads(specs[0].format_config("tikv2"))

    assert code == ExitCode.OK
    assert config["raftstore"] == {"raft-log-gc-count-limit": 137, "apply-pool-size": 1}  # --set wins.
    assert config["server"] == {"labels": {"zone": "z1"}}
    assert config["storage"]["block-cache"] == {"capacity": "256MB"}
    assert ": server.addr, storage.data-dir, security.ca-path\n" in errors
    assert 'server.labels."topology.io/rack"' in errors


def test_pd_config_is_passed_without_unsupported_settings(up: Up, specs: list[ScratchSpec]) -> None:
    _, errors = up("--pd-config", PD_TOML.encode())
    assert specs[0].settings == ("pd:schedule.leader-schedule-limit=8",)
    assert ": name, initial-cluster-state\n" in errors
    assert "does not support them: label-property.reject-leader\n" in errors


@pytest.mark.parametrize(
    ("option", "content", "cause"),
    [
        ("--config", PD_TOML.encode(), "pass that config file with --pd-config"),
        ("--pd-config", TIKV_TOML.encode(), "pass that config file with --config"),
        ("--config", TIKV_TOML.encode("cp1252"), "line 1: not UTF-8"),  # the ü in Zürich
        ("--config", b"server_configs:\n  tikv:\n", "not TOML"),
        ("--config", b"PK\x03\x04\xff", "save the file as UTF-8"),
    ],
    ids=["PD config for TiKV", "TiKV config for PD", "cp1252", "YAML", "zip"],
)
def test_invalid_config_file_is_rejected_with_reason(up: Up, option: str, content: bytes, cause: str) -> None:
    code, errors = up(option, content)
    assert code == ExitCode.USAGE, errors
    assert cause in errors
    assert errors.count("\n") == 1
