"""`--sql` and `[sql] address`."""

from pathlib import Path

import pytest

from console.cli.common import CommandError
from console.cli.options.cluster_options import build_options
from console.cli.options.option_groups import ClusterArgs


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "config.toml"
    path.write_text('[sql]\naddress = "lb.internal:3390"\nuser = "bench"\n')
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", str(path))
    return path


@pytest.mark.usefixtures("config")
@pytest.mark.parametrize("address", ["127.0.0.1:4000", "[::1]:4000", "tidb_lb-1.db.svc:65535"])
def test_option_overrides_only_the_address(address: str) -> None:
    sql = build_options(ClusterArgs(sql=address)).settings.sql
    assert sql.address == address
    assert sql.user == "bench"


@pytest.mark.usefixtures("config")
def test_config_file_applies_without_the_option() -> None:
    sql = build_options(ClusterArgs(sql=None)).settings.sql
    assert sql.address == "lb.internal:3390"
    assert sql.user == "bench"


@pytest.mark.parametrize(
    "address", ["db", ":4000", "db:0", "db:65536", "::1:4000", "mysql://db:4000", "root:pw@db:4000", "a;b:1", "-h:1"]
)
def test_invalid_address_is_a_usage_error(config: Path, address: str) -> None:
    with pytest.raises(CommandError, match=r"^--sql must have the form HOST:PORT"):
        build_options(ClusterArgs(sql=address))
    config.write_text(f'[sql]\naddress = "{address}"\n')
    with pytest.raises(CommandError, match=r"sql\.address must have the form HOST:PORT"):
        build_options()


def test_endpoint_rules_out_the_simulator() -> None:
    """`simulate` only permits a fallback to the simulator, so it is turned off. An explicit --sim is a conflict."""
    assert not build_options(ClusterArgs(sql="db:4000"), simulate=True).simulate
    with pytest.raises(CommandError, match="cannot be combined with --sim"):
        build_options(ClusterArgs(sql="db:4000", sim=True))
