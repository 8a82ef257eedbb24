"""Test that the preview of every fault fits the smallest screen, with its client impact and parameter descriptions."""

import asyncio

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.component import Role
from console.model.fault import InjectionRequest, Preview
from console.model.fault_types import FAULTS
from console.sim.physics.kernel.kernel import ClusterSpec
from console.ui.overlays.preview import PreviewForm
from tests.ui.driving import open_app

DIALOG_COLUMNS = 74  # inside a dialog on an 80x24 screen
DIALOG_ROWS = 20
pytestmark = pytest.mark.thorough


async def collect_previews() -> dict[tuple[str, str], Preview]:
    """Preview each fault on one target of each role, and on a whole zone."""
    previews = {}
    async with open_virtual_session(seed=1, cluster=ClusterSpec(stores=6, zones=3, regions=24)) as session:
        await asyncio.sleep(15)  # virtual seconds, for the session to observe the cluster
        leader = session.cluster.leader
        # Use the PD leader's zone. The simulator puts pdN and tikvN in the same one.
        zone = f"zone:{session.cluster.stores[leader.replace('pd', 'tikv')].pd.zone}"
        selectors = {Role.STORE: ("tikv1", zone), Role.PD: (leader, "majority"), Role.LOAD: ("ycsb",)}
        for fault in FAULTS.values():
            for role in fault.targets:
                for selector in selectors.get(role, ()):
                    request = InjectionRequest(fault.kind, selector)
                    previews[fault.kind, selector] = await session.operations.preview(request)
    return previews


@pytest.mark.longest
async def test_every_preview_fits_80x24() -> None:
    previews = await asyncio.to_thread(lambda: run_in_virtual_time(collect_previews()))
    # Check that the previews have real content. 10–20s is TiKV's default election timeout.
    assert previews["kill", "tikv1"].client_impact.endswith("until new leaders are elected (10–20s)")

    async with open_app(size=(80, 24)) as ui:
        await ui.press("f", "enter")  # Open the preview of any fault.
        form = ui.overlay
        for (kind, selector), preview in previews.items():
            # Load each preview into the open form, instead of opening a dialog per fault.
            fresh = PreviewForm(FAULTS[kind], selector)
            form.fault, form.fields, form.values, form.preview = fresh.fault, fresh.fields, fresh.values, preview
            rows = ["".join(text for text, _ in row.line) for row in form.build_rows(DIALOG_COLUMNS)]
            text = " ".join(" ".join(rows).split())

            assert len(rows) <= DIALOG_ROWS, rows
            assert preview.client_impact in text
            assert [param.name for param in form.fields if param.help not in text] == []
