"""Test how the SQL endpoint and a diagnosis that names a layer are shown."""

import pytest

from console.model.clients.impact_summary import ImpactSummary
from console.model.component import Role
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.incidents.diagnosis import Diagnosis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.sql.sql_causes import Layer, SqlCause, SqlExplanation
from console.model.sql.sql_evidence import ConnectResult, SqlEvidence, SqlProbeRound
from console.model.view import View
from console.model.vocabulary import Symptom
from console.monitor.diagnose.ambiguity import compare_diagnoses
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.session.fault_records.milestones import build_observed_record
from console.ui.cluster_map.endpoint import describe_endpoint
from console.ui.panes.timer import describe_client_impact
from console.util.structs import replace
from tests.ui import fakes, parts
from tests.ui.driving import open_app

BEGAN = parts.NOW - 9
FINDING = Finding(
    DetectionSource.PROBE, Symptom.SQL_ENDPOINT_DOWN, component=None, onset=BEGAN, seen=BEGAN + 4, text="no response"
)
INCIDENT = Incident("i1", began=BEGAN, opened=BEGAN + 4, findings=(FINDING,), components=())
EXPLANATION = SqlExplanation(Layer.PROXY, SqlCause.ENDPOINT_DOWN, "The proxy hangs.", "Check the proxy.")
# It blames the load balancer in front of TiDB, rather than a server.
DIAGNOSIS = Diagnosis("endpoint-down", "proxy", 0.9, EXPLANATION.headline, (), EXPLANATION.action, sql=EXPLANATION)


def build_view(result: ConnectResult, age_s: float = 0) -> View:
    """Build a view with one SQL probe result. A failed probe also gets an incident and a diagnosis."""
    view = fakes.build_view()
    servers = {name: replace(parts.build_container(name), role=Role.TIDB) for name in ("tidb0", "tidb1")}
    sql = SqlEvidence(rounds=(SqlProbeRound("lb:4000", result, t=view.cluster.t - age_s),))
    view = replace(view, cluster=replace(view.cluster, instances={**view.cluster.instances, **servers}, sql=sql))
    if result is ConnectResult.ACCEPTED:
        return view
    return replace(view, incidents=(INCIDENT,), verdicts={"i1": DIAGNOSIS})


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
@pytest.mark.parametrize(
    ("result", "label"), [(ConnectResult.ACCEPTED, "● endpoint"), (ConnectResult.SILENT, "✖ endpoint ─")]
)
async def test_map_and_table_show_the_endpoint(size: tuple[int, int], result: ConnectResult, label: str) -> None:
    async with open_app(view=build_view(result), size=size) as ui:
        assert label in ui.read_text("#topology")
        await ui.press("1", "v")  # Switch from the map to the table.
        assert f"endpoint {result}" in ui.read_text("#topology")


def test_endpoint_failure_is_a_warning_until_confirmed_and_hidden_when_stale() -> None:
    """An incident confirms the failure, and a probe result is stale after 8s. Labels are (text, style) spans."""
    view = build_view(ConnectResult.SILENT)
    assert (" endpoint", "bad") in describe_endpoint(view).label
    assert ("▲", "warn") in describe_endpoint(replace(view, incidents=())).label
    assert describe_endpoint(build_view(ConnectResult.SILENT, age_s=60)) is None


def test_sql_outage_does_not_wait_for_pd_or_offer_a_server_test() -> None:
    """PD cannot notice a proxy failure, and the built-in deciding tests each examine only one server."""
    assert not build_observed_record(DiagnosedIncident(INCIDENT, DIAGNOSIS)).pd_sees
    ambiguity = compare_diagnoses(rules=DIAGNOSIS, model=replace(DIAGNOSIS, fault="pause", sql=None))
    assert not ambiguity.probe


@pytest.mark.parametrize(("is_rejection", "caption"), [(True, "clients failing"), (False, "clients slowed")])
def test_timer_reports_rejected_requests_as_failing(is_rejection: bool, caption: str) -> None:
    """Throughput drops in both cases, but rejected requests fail immediately instead of waiting."""
    diagnosis = replace(DIAGNOSIS, sql=replace(EXPLANATION, is_rejection=is_rejection))
    drop = ImpactPeriod(ImpactType.DEGRADED, Source.CLIENT, BEGAN, parts.NOW, is_ongoing=True)
    record = build_observed_record(DiagnosedIncident(INCIDENT, diagnosis))
    assert describe_client_impact(replace(record, impact=ImpactSummary(periods=(drop,)))).caption == caption
