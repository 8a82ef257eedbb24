"""Test the audit log rows that `watch` reads and writes, and the alerts and metrics derived from them."""

from console.experiments.runs.follow_up import escalate_run
from console.extras.watch.alerts.other_causes import AuditAlerts
from console.extras.watch.alerts.outbox import Outbox
from console.extras.watch.alerts.register import AlertRegister
from console.extras.watch.alerts.router import AlertRouter
from console.extras.watch.endpoints import ForgedRequests
from console.model.fault import Outcome
from console.reports.period_figures import load_period_figures
from console.settings import AlertRoute
from console.storage.audit_log import audit
from console.storage.database import open_database
from tests.experiments.runs.finished_runs import build_run

FAR_FUTURE = 1e11  # Unix time
PRODUCTION = {"code": "ENV_PRODUCTION", "why": "tikv0 is labelled production"}


async def read_kpis(db):
    """Return the value and the detail text of each KPI, by name."""
    return {kpi.name: (kpi.value, kpi.n) for kpi in (await load_period_figures(db, 0.0, FAR_FUTURE, "LIVE")).kpis}


async def test_new_lab_findings_and_production_attempts_alert_once(tmp_path):
    """`escalate_run` reports an incomplete rollback, or else a rejected hypothesis. Sample runs are titled N-1."""
    partial_rollback = build_run("r2", ended=2000.0)  # PARTIAL is the builder's default.
    rejected = build_run("r3", ended=3000.0)
    rejected.rollback = Outcome.COMPLETE
    async with open_database(tmp_path) as db:
        # Rows from before the watch started do not alert.
        await audit.append(db, "ann", "refused", PRODUCTION)
        alerts = AuditAlerts(db, "lab/1", "lab")
        assert await alerts.collect_due_alerts() == []

        # Neither do other refusal codes or other labs.
        await audit.append(db, "bob", "refused", {"code": "BLAST_RADIUS"})
        await escalate_run(db, "lab/2", tmp_path, build_run("r1", ended=1000.0))

        # These three alert.
        await audit.append(db, "bob", "refused", PRODUCTION)
        await escalate_run(db, "lab/1", tmp_path, partial_rollback)
        await escalate_run(db, "lab/1", tmp_path, rejected)
        assert [(alert.severity, alert.title) for alert in await alerts.collect_due_alerts()] == [
            ("warning", "lab: a fault in production was refused"),
            ("critical", "lab: rollback PARTIAL"),
            ("warning", "lab: hypothesis rejected: N-1"),
        ]
        assert await alerts.collect_due_alerts() == []
        outages = (await load_period_figures(db, 2500.0, FAR_FUTURE, "LIVE")).outages  # covers only the rejected run
    assert outages == [], "an experiment finding is not an incident"


async def test_forged_requests_are_counted_in_one_audit_row(tmp_path):
    forged = ForgedRequests(tmp_path)
    for _ in range(500):
        forged.add_request("/github", "127.0.0.1")
    await forged.write_row()
    await forged.write_row()
    async with open_database(tmp_path) as db:
        assert len(await audit.read_rows(db)) == 1
        await audit.append(db, "watch", "chat", {"allowed": False})
        await audit.append(db, "watch", "chat", {"allowed": True})
        kpis = await read_kpis(db)

    assert kpis["refused requests"] == (501, "500 forged")  # plus one denied chat command
    assert kpis["recorded actions"] == (1, "1 chat order")  # the allowed chat command


async def test_only_latest_seal_of_synthesis_is_counted(tmp_path):
    """`synth` writes a "notarised" row each time it seals a decision record. Here it seals the same path twice."""
    async with open_database(tmp_path) as db:
        for settled in (0, 2):
            await audit.append(db, "ann", "notarised", {"path": "/a", "contradictions": 3, "settled": settled})
        assert (await read_kpis(db))["contradictions settled"] == (2, "3 found")


async def test_person_with_two_terminals_counts_once(tmp_path, monkeypatch):
    async with open_database(tmp_path) as db:
        for login in ({"user": "ann", "tty": "pts/1"}, {"user": "root", "sudo": "ann"}, {"user": "bob"}):
            monkeypatch.setattr(audit, "read_login", login.copy)
            await audit.append(db, "somebody", "note", {})
        assert (await read_kpis(db))["people on this machine"][0] == 2  # ann, also through sudo, and bob


async def test_refusal_alert_does_not_stay_open(tmp_path):
    """The register holds alerts that await a resolution. A refusal is a one-time event, so it never gets one."""
    register = AlertRegister()
    sent = []
    route = AlertRoute(name="team", to=f"file:{tmp_path}/alerts", severity="warning")
    router = AlertRouter([route], Outbox(tmp_path), lambda *given: sent.append(given), register)
    async with open_database(tmp_path) as db:
        alerts = AuditAlerts(db, "lab/1", "lab")
        await alerts.collect_due_alerts()
        await audit.append(db, "bob", "refused", PRODUCTION)
        router.queue_alert(*await alerts.collect_due_alerts())
    await router.deliver_due()

    assert len(sent) == 1
    assert list(register) == []
