"""Test that `kill` follows the kubelet's SIGTERM with SIGKILL, and leaves no SIGKILL object behind.

Each signal is a Chaos Mesh object: `pod-failure` makes the kubelet send SIGTERM, and `container-kill` sends SIGKILL.
"""

from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import AsyncMock

import pytest
import pytest_asyncio

from console.faults.kind import InjectionSpec, NoEffectError
from console.model.platform import PlatformError
from console.platforms.kubernetes.faults import chaos_kinds, chaos_objects
from console.platforms.kubernetes.faults.chaos_kinds import ChaosUndo, PodFailure
from console.platforms.kubernetes.lab import KubeLab
from console.platforms.kubernetes.namespace import KubePods
from console.settings import Settings
from console.sim.server import SimServer

from .conftest import ADDRESS


@pytest_asyncio.fixture
async def lab(server: SimServer, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[KubeLab]:
    """A simulated cluster in the namespace `tidb`, whose store seems to outlive its SIGTERM."""
    monkeypatch.setattr(chaos_kinds, "check_ended", AsyncMock(side_effect=NoEffectError("tikv1 still runs")))
    monkeypatch.setattr(chaos_objects, "POLL_S", 0.02)
    opened = KubeLab.create(KubePods.find(ADDRESS), Settings())
    yield opened
    await opened.disconnect()


async def plan_kill(lab: KubeLab) -> ChaosUndo:
    store = next(pod for pod in await lab.list_instances() if pod.name == "tikv1")
    return await PodFailure().plan(lab, store, InjectionSpec("test", params={}, duration_s=600))


async def list_actions(lab: KubeLab) -> list[str]:
    """Return the actions of the Chaos Mesh objects that currently exist."""
    return sorted(chaos["spec"]["action"] for chaos in await chaos_objects.list_objects(lab.pods))


async def test_a_store_that_still_runs_gets_sigkill(lab: KubeLab, monkeypatch: pytest.MonkeyPatch) -> None:
    """The simulated process has ended already, so this also shows that a failed SIGKILL is not an error."""
    undo = await plan_kill(lab)
    create = AsyncMock(wraps=chaos_objects.create)
    monkeypatch.setattr(chaos_objects, "create", create)
    await PodFailure().apply(lab, undo)
    specs: list[Any] = [call.args[1]["spec"] for call in create.call_args_list]

    assert [spec["action"] for spec in specs] == ["pod-failure", "container-kill"]
    assert specs[1]["selector"] == {"pods": {"tidb": ["tikv1"]}}
    assert await list_actions(lab) == ["pod-failure"]


async def test_revert_removes_an_interrupted_sigkill(lab: KubeLab, monkeypatch: pytest.MonkeyPatch) -> None:
    """The injection fails between creating and deleting the SIGKILL object, which could then hit the new process."""
    undo = await plan_kill(lab)
    monkeypatch.setattr(chaos_objects, "wait_until_tried", AsyncMock(side_effect=PlatformError("no answer")))
    with pytest.raises(PlatformError, match="no answer"):
        await PodFailure().apply(lab, undo)
    assert await list_actions(lab) == ["container-kill", "pod-failure"]

    await PodFailure().revert(lab, undo)
    assert await list_actions(lab) == []
