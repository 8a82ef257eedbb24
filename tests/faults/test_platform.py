"""Test that adding one file, `example_platform.py`, is enough to add a platform.

That platform owns `example://` addresses, has three in-memory stores and no PD, and supports only kill and pause. The
only repair command that it defines is `examplectl start NAME`, which starts a store.
"""

import json
import shutil
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

import console.platforms
from console.cli.commands.doctor import doctor
from console.faults.platform import find_platform, load_platform
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.platform import OpenError, list_platform_names, load_traits
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options

ADDRESS = "example://lab"
DEADLINE_S = 60.0


@pytest.fixture
def example_platform(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    folder = tmp_path / "platforms"
    folder.mkdir()
    shutil.copy(Path(__file__).with_name("example_platform.py"), folder / "example.py")
    monkeypatch.setattr(console.platforms, "__path__", [*console.platforms.__path__, str(folder)])
    list_platform_names.cache_clear()
    yield
    list_platform_names.cache_clear()
    sys.modules.pop("console.platforms.example", None)
    load_traits.cache_clear()


@pytest.fixture
async def session(example_platform: None, tmp_path: Path) -> AsyncIterator[Session]:
    opened = await open_session(Options(address=ADDRESS, home=tmp_path / "state"))
    await opened.start()
    assert await opened.wait_until(lambda: len(opened.view().cluster.instances) == 3, DEADLINE_S)
    yield opened
    await opened.close("the test is over")


@pytest.mark.parametrize(("kind", "commands"), [("kill", ("examplectl start tikv1",)), ("pause", ())])
async def test_plugin_platform_is_observed_injected_diagnosed_and_reverted(
    session: Session, kind: str, commands: tuple[str]
) -> None:
    # Without PD, the guard cannot verify quorum.
    injections = await session.operations.inject(InjectionRequest(kind, "tikv1", allow_quorum_loss=True))
    assert not isinstance(injections, Refusal), injections
    assert await session.wait_until(
        lambda: getattr(session.view().diagnosis, "diagnosis", None) is not None, DEADLINE_S
    )
    diagnosis = session.view().diagnosis.diagnosis
    assert diagnosis.fault == kind
    assert diagnosis.component == "tikv1"
    assert diagnosis.commands == commands
    assert diagnosis.hypotheses[0].supporting[0].startswith("example ")  # Evidence starts with its source.
    assert "docker" not in repr(diagnosis).lower()

    (result,) = await session.resources.actor.revert_all("enough", disarm=False)
    assert result.outcome is Outcome.COMPLETE
    assert await session.wait_until(lambda: session.view().cluster.instances["tikv1"].state == "running", DEADLINE_S)


async def test_unsupported_fault_is_refused(session: Session) -> None:
    refused = await session.operations.inject(InjectionRequest("latency", "tikv1"))
    assert isinstance(refused, Refusal)
    assert refused.code == "UNAVAILABLE"


def test_doctor_checks_the_platform(example_platform: None) -> None:
    checks = json.loads(CliRunner().invoke(doctor, ["--address", ADDRESS, "--json"]).output)
    assert {"check": "example", "ok": True, "said": f"3 components at {ADDRESS}", "remedy": None} in checks


@pytest.mark.parametrize("address", ["", "unix:///run/docker.sock", "ssh://root@a", "a=ssh://root@a b=tcp://b:2376"])
def test_docker_addresses_resolve_to_docker_platform(example_platform: None, address: str) -> None:
    assert find_platform(address) is load_platform("docker")


async def test_an_address_that_no_platform_owns_is_an_error(tmp_path: Path) -> None:
    """This test does not install the example platform."""
    with pytest.raises(OpenError, match="unknown platform scheme example://") as raised:
        await open_session(Options(address=ADDRESS, home=tmp_path))
    assert raised.value.code is ExitCode.USAGE


@pytest.mark.parametrize(
    ("address", "names"),
    [
        ("unix:///run/docker.sock", ["docker"]),
        ("tiup://lab", ["processes"]),
        ("kube://context/namespace/", []),
        ("unknown://lab", []),
    ],
)
def test_only_an_address_without_prompts_skips_the_login(address: str, names: list[str]) -> None:
    assert [name for name in list_platform_names() if load_traits(name).skips_login(address)] == names
