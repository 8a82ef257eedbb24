"""Test that one correlation ID links a request's entries in the audit log and the console log.

`sessions()` starts a console.
"""

import json
import logging

import pytest

from console.log import RedactingFormatter
from console.model.fault import InjectionRequest, Refusal
from console.storage.audit_log import audit
from console.storage.audit_log.audit import read_login

from .fixtures import Sessions
from .injecting import inject_or_fail, wait_until_observed


class LogLines(logging.Handler):
    """A log handler that keeps the formatted entries."""

    def __init__(self) -> None:
        super().__init__()
        self.entries: list[dict[str, str]] = []
        self.setFormatter(RedactingFormatter())

    def emit(self, record: logging.LogRecord) -> None:
        self.entries.append(json.loads(self.format(record)))


@pytest.mark.thorough
async def test_correlation_id_links_intent_injection_and_revert(
    sessions: Sessions, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SSH_CONNECTION", "10.0.0.7 50000 10.0.0.1 22")
    read_login.cache_clear()  # The audit log reads SSH_CONNECTION only once per process.
    log = LogLines()
    root = logging.getLogger("console")
    root.addHandler(log)
    root.setLevel(logging.INFO)

    try:
        session = await sessions()  # audited as "session"
        await wait_until_observed(session)
        first = await inject_or_fail(session, "pause", "tikv1")
        await session.operations.revert(first.id)
        assert isinstance(await session.operations.inject(InjectionRequest("pause", "nosuch")), Refusal)
        await session.operations.revert_all("enough")  # the kill switch, audited as "disarm"
        session.note("that was all")
        await session.operations.arm("again")
    finally:
        root.removeHandler(log)
        root.setLevel(logging.NOTSET)
        read_login.cache_clear()

    # Each request has its own ID in the audit log.
    rows = await audit.read_rows(session.resources.database)
    id_by_action = {row.action: json.loads(row.data).get("correlation") for row in rows}
    assert {"session", "inject", "revert", "refused", "disarm", "arm", "note"} <= set(id_by_action)
    assert id_by_action["inject"] == id_by_action["revert"], "the revert is correlated with its injection"
    assert len({id_by_action[a] for a in ("inject", "refused", "disarm", "arm")}) == 4
    assert json.loads(rows[0].data)["login"]["ssh"] == "10.0.0.7 50000 10.0.0.1 22"

    # The console log uses the same ID.
    messages = [e["message"] for e in log.entries if e.get("correlation") == id_by_action["inject"]]
    for part in ("engine: pause ", "engine: unpause ", f"injected {first.id}", f"reverted {first.id}: COMPLETE"):
        assert any(part in line for line in messages), (part, messages)
