"""`reorder` passes netem no correlation or gap, which would lower the percentage. tests/kernel measures the effect."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

from console.faults.kind import InjectionSpec
from console.platforms.docker.faults import shaping
from tests.faults.fixtures import PLATFORMS

SPEC = InjectionSpec("test", params={"percent": 25, "delay": 20}, duration_s=60)


async def test_docker_passes_no_correlation(monkeypatch) -> None:
    features = SimpleNamespace(supported={"netem"})
    monkeypatch.setattr(shaping.helper, "read_kernel_features", AsyncMock(return_value=features))
    assert await shaping.Reorder().build_arguments(None, None, SPEC) == ["netem", "delay", "20ms", "reorder", "25%"]


def test_chaos_mesh_can_reorder_every_packet() -> None:
    manifest = PLATFORMS["kubernetes"].kinds["reorder"].build_manifest_spec(None, None, SPEC)
    assert manifest["delay"]["reorder"] == {"reorder": "25", "gap": 1}
