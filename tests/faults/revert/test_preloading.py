"""Test that a watchdog needs no installed file once a fault is applied, so that `git pull` cannot break a revert."""

import asyncio
import subprocess
import sys

import pytest

from console.util.own_process import PACKAGE_ROOT
from tests.faults.cases import CASES
from tests.faults.environment import LabEnv
from tests.faults.fixtures import KINDS, PLATFORMS, InjectorFactory

PROBE = (sys.executable, "-m", "tests.faults.revert.preload_probe")
ADDRESSES = {"docker": "ssh://127.0.0.1", "kubernetes": "kube://lab", "processes": "local://1"}  # never contacted
NOT_FOR_REVERTS = (
    *("argparse", "setproctitle"),  # watchdog startup
    "console.platforms.docker.checks",  # `doctor`
    "cryptography.",  # chat request signatures
)
LASTING_FAULTS = {kind: target for kind, target in reversed(CASES) if not KINDS[kind].spec.momentary}


@pytest.mark.thorough
@pytest.mark.parametrize("platform", PLATFORMS)
def test_watchdog_preloads_every_lazy_import(platform: str) -> None:
    """This covers the code of every fault type. If it fails, add the module to `Platform.preload_reverts`."""
    output = subprocess.check_output([*PROBE, ADDRESSES[platform]], cwd=PACKAGE_ROOT, text=True)
    other_platforms = tuple(f"console.platforms.{name}" for name in PLATFORMS if name != platform)
    missing = [
        (module, imported)
        for module, imported in map(str.split, output.splitlines())
        if not module.startswith(other_platforms) and not imported.startswith(NOT_FOR_REVERTS)
    ]
    assert missing == []


@pytest.mark.parametrize(
    "kinds",
    [
        pytest.param(["cpu", "latency"], marks=pytest.mark.thorough, id="SDK and helper"),
        pytest.param(list(LASTING_FAULTS), marks=pytest.mark.longest, id="all"),
    ],
)
async def test_watchdog_reverts_without_installed_files(
    lab_env: LabEnv, open_injector: InjectorFactory, kinds: list[str]
) -> None:
    """This also finds data files, codecs and the lazy imports of libraries."""
    injector = await open_injector()
    arguments = (lab_env.docker_host, str(injector.database), lab_env.project, injector.actor.lab.id)
    watchdog = await asyncio.create_subprocess_exec(
        *PROBE, *arguments, cwd=PACKAGE_ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    try:
        for kind in kinds:
            target = LASTING_FAULTS[kind]
            if kind == "leader-transfer":
                target = (await lab_env.read_pd_state())["leader"]
            injection = await injector.inject_or_fail(kind, target, **lab_env.params.get(kind, {}))
            watchdog.stdin.write(b"\n")
            assert await watchdog.stdout.readline() == b"COMPLETE\n", kind
            injector.actor.registry.forget(injection.id)
    finally:
        watchdog.stdin.close()
        await watchdog.wait()
