"""The HAProxy health check setting of a scratch lab."""

import shutil
import subprocess
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from console.faults.scratch.record import ScratchRecord, ServerPorts
from console.model.scratch import PROXY_NAME, ScratchSpec, ScratchSpecError
from console.platforms.docker.scratch_proxy import create_container
from console.platforms.processes.scratch.scratch_programs import SYSTEM_PATH, format_config

HTTP = "proxy.health-check=http"
TCP = "proxy.health-check=tcp"
HAPROXY = shutil.which("haproxy", path=SYSTEM_PATH)


def build_record(*settings: str) -> ScratchRecord:
    spec = ScratchSpec(tidb=2, settings=settings)
    spec.check()
    # Each TiDB server has a SQL port and a status port.
    ports = {"tidb0": ServerPorts(21000, 21001), "tidb1": ServerPorts(21002, 21003), PROXY_NAME: ServerPorts(21004, 0)}
    return ScratchRecord("scratch-000000", "", spec, ports, programs={PROXY_NAME: "haproxy"}, address="")


@pytest.mark.parametrize("settings", [(), (TCP,), (HTTP, TCP)], ids=["default", "explicit", "last setting wins"])
def test_tcp_check(settings: tuple[str, ...]) -> None:
    config = format_config(build_record(*settings), PROXY_NAME)
    assert "httpchk" not in config
    assert "server tidb1 127.0.0.1:21002 check inter 2000 rise 2 fall 3\n" in config


@pytest.mark.parametrize("setting", [HTTP, "proxy:health-check=http"], ids=["dot syntax", "colon syntax"])
def test_http_check_in_process_lab(setting: str) -> None:
    record = build_record(setting)
    config = format_config(record, PROXY_NAME)
    assert "option httpchk GET /status" in config
    assert "127.0.0.1:21002 check port 21003 on-marked-down shutdown-sessions" in config
    assert format_config(record, "tikv0") == format_config(build_record(), "tikv0"), "TiKV does not get the setting"


async def test_http_check_in_docker_lab() -> None:
    engine = AsyncMock()
    await create_container(engine, build_record(HTTP), "proxy", {})
    container_spec = engine.create.call_args.args[-1]
    (config,) = container_spec["Env"]  # The only variable holds the HAProxy config.
    assert "tidb1:4000 check port 10080 on-marked-down shutdown-sessions" in config


@pytest.mark.skipif(not HAPROXY, reason="it needs haproxy")
def test_haproxy_accepts_http_check(tmp_path: Path) -> None:
    path = tmp_path / "haproxy.cfg"
    path.write_text(format_config(build_record(HTTP), PROXY_NAME))
    subprocess.run([HAPROXY, "-c", "-f", path], check=True)


@pytest.mark.parametrize(
    ("setting", "tidb", "message"),
    [(HTTP, 1, "--tidb 2"), ("proxy.health-check=[1]", 2, "tcp or http"), ("proxy.check=http", 2, "unknown proxy")],
    ids=["a single TiDB has no proxy", "invalid value", "unknown key"],
)
def test_invalid_setting_is_rejected(setting: str, tidb: int, message: str) -> None:
    with pytest.raises(ScratchSpecError, match=message):
        ScratchSpec(tidb=tidb, settings=(setting,)).check()
