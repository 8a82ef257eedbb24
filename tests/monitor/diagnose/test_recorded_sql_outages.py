"""Replay SQL outages and harmless changes from a real TiDB. They are the evidence for the detection thresholds."""

import pytest

from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.record import read_record
from tests.conftest import RECORDS

MAX_TIME_TO_DETECT_S = 15
# For each outage: its start in the recording, its diagnosis and layer, and the leads that must survive the recovery.
OUTAGES = {
    "slow_outages": [
        (49, "unknown", "stores", ["from orders where customer_id", "slower with a new plan"]),
        (160, "lock-wait", "transactions", ["update products", "more frequent"]),
        (219, "unknown", "stores", ["wait for serverBusy backoffs"]),
        (274, "sql-errors", "transactions", ["9007, write conflict"]),
        (385, "unknown", "stores", ["user batch, 12 sessions, new", "wait for reads from"]),
        (445, "unknown", "stores", ["wait for writes to"]),
        (556, "unknown", "tidb", ["8176, server memory limit", "join customers"]),
        (617, "lock-wait", "transactions", ["has been open for 34s"]),  # The server's time zone is +08:00.
    ],
    "go_driver": [(50, "schema-mismatch", "tidb", ["rename table shop.products"])],
    "batch_with_traffic_drop": [],
    "busy_cluster": [
        (66, "read-only", "tidb", []),
        (141, "failed-logins", "client", []),
        (216, "unknown", "stores", ["from sbtest1 where id between", "slower with a new plan"]),
    ],
}


@pytest.mark.longest
@pytest.mark.parametrize("name", OUTAGES)
def test_each_outage_opens_one_incident_with_its_lead(name: str) -> None:
    pipeline = DiagnosisPipeline()
    opened_at = {}
    for observation in read_record(RECORDS / "sql" / f"{name}.jsonl.gz").observations:
        pipeline.feed(observation)
        for each in pipeline.diagnosed:
            if each.incident.is_confirmed:
                opened_at.setdefault(each.incident.id, observation.t)

    assert len(opened_at) == len(OUTAGES[name])
    for each, (start, fault, layer, leads) in zip(pipeline.diagnosed, OUTAGES[name], strict=True):
        assert 0 < opened_at[each.incident.id] - start <= MAX_TIME_TO_DETECT_S
        assert (each.diagnosis.fault, each.diagnosis.component) == (fault, layer)
        assert [lead for lead in leads if lead not in each.diagnosis.narrative] == []
        assert each.incident.ended is not None


# For each outage: its start, the app, and the stall and errors in that app's own log.
APP_OUTAGES = [
    (150, "billing", 24.8, 70),
    (197, "mailer", 29.9, 17),
    (249, "billing", 25.0, 0),
    (296, "billing", 24.1, 72),
]


@pytest.mark.thorough
def test_each_app_outage_matches_the_apps_own_log() -> None:
    pipeline = DiagnosisPipeline()
    named = []
    for observation in read_record(RECORDS / "sql" / "three_apps.jsonl.gz").observations:
        before = pipeline.cluster.apps.list_down()
        pipeline.feed(observation)
        named += [(observation.t, app) for app in pipeline.cluster.apps.list_down() if app not in before]

    for each, (at, name), (start, app, stalled_s, errors) in zip(pipeline.diagnosed, named, APP_OUTAGES, strict=True):
        assert name == app
        assert 0 < at - start <= MAX_TIME_TO_DETECT_S
        assert each.diagnosis.sections.headline.startswith(f"{app} was down")
        assert each.diagnosis.sections.headline.endswith("shop were unaffected.")
        assert each.impact.apps[app].stalled_s == pytest.approx(stalled_s, abs=3)
        assert each.impact.apps[app].errors == errors
