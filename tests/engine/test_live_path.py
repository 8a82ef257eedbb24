"""Test a full session on a real engine while external Docker commands change the cluster.

`lab_env` is a cluster of mock servers on a real Docker engine. `sessions()` opens a console on it. With `blind`, the
console ignores the engine's command events and paused states.
"""

import asyncio
import json
from pathlib import Path

import pytest

from console.model.cluster import Cluster
from console.model.incidents.incident import Incident
from console.model.incidents.ticket import Ticket, TicketState
from console.session.live import Session
from tests.faults.environment import DEADLINE_S
from tests.faults.fixtures import Sessions
from tests.faults.injecting import wait_until_observed

from .docker_environment import DockerEnv

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
UNSAFE_CHARACTERS = {chr(c) for c in (*range(0x20), *range(0x7F, 0xA0))} - {"\n", "\t"}


def list_open_incidents(session: Session) -> list[Incident]:
    """Return the incidents that have not ended."""
    return [incident for incident in session.view().incidents if incident.ended is None]


async def open_steady_session(
    lab_env: DockerEnv, sessions: Sessions, *, blind: bool = False, record: bool = False
) -> Session:
    """Open a session, and wait until it sees a healthy cluster under load with no open incident."""
    await lab_env.recreate_with("ycsb")  # a new client: its log must not hold messages of earlier tests
    session = await sessions(blind=blind, record=record)
    await wait_until_observed(session)

    def is_cluster_known(cluster: Cluster) -> bool:
        stores = [store.pd.state for store in cluster.stores.values() if store.pd is not None]
        return stores == ["Up"] * 3 and len(cluster.workload.intervals) >= 3

    assert await session.wait_until(lambda: is_cluster_known(session.view().cluster), DEADLINE_S), (
        session.view().cluster
    )
    assert await session.wait_until(lambda: not list_open_incidents(session), DEADLINE_S), list_open_incidents(session)
    return session


@pytest.mark.parametrize(
    ("command", "undo_command", "target", "blind"),
    [
        ("kill", "start", "tikv1", False),
        ("pause", "unpause", "tikv2", True),
        ("kill", "start", "pd1", False),
        ("kill", "start", "tikv2", True),
    ],
)
async def test_external_docker_command_is_an_incident(
    lab_env: DockerEnv, sessions: Sessions, command: str, undo_command: str, target: str, blind: bool
) -> None:
    """`docker kill` or `pause` in another terminal opens an incident on its target, which ends with the fault."""
    session = await open_steady_session(lab_env, sessions, blind=blind)
    earlier = {incident.id for incident in session.view().incidents}
    await lab_env.run_docker(command, lab_env.name(target))

    def is_found() -> bool:
        return any(incident.component == target and incident.id not in earlier for incident in session.view().incidents)

    assert await session.wait_until(is_found, DEADLINE_S), session.view().incidents
    assert session.view().injections == ()

    await lab_env.run_docker(undo_command, lab_env.name(target))

    assert await session.wait_until(lambda: not list_open_incidents(session), seconds=90), list_open_incidents(session)


async def test_two_consoles_keep_one_ticket(lab_env: DockerEnv, sessions: Sessions) -> None:
    """Both consoles see a store die and return; there is one ticket, which counts it once."""
    first_console = await open_steady_session(lab_env, sessions, record=True)
    second_console = await sessions()
    await wait_until_observed(second_console)
    await lab_env.run_docker("kill", lab_env.name("tikv1"))

    async def find_ticket(session: Session) -> Ticket | None:
        """Return the ticket for tikv1's exit, once this session has linked its own incident to it."""
        entries = await session.lookups.tickets.list_tickets()
        return next((t for t in entries if (t.component, t.symptom) == ("tikv1", "exited") and t.incidents), None)

    for session in (first_console, second_console):
        await lab_env.wait_until(lambda s=session: find_ticket(s), "the ticket in both consoles")  # type: ignore[misc]
    await lab_env.run_docker("start", lab_env.name("tikv1"))

    async def is_resolved(session: Session) -> bool:
        ticket = await find_ticket(session)
        return ticket is not None and ticket.state is TicketState.RESOLVED and not list_open_incidents(session)

    for session in (first_console, second_console):
        await lab_env.wait_until(lambda s=session: is_resolved(s), "its end in both consoles", seconds=90)  # type: ignore[misc]
    for session in (first_console, second_console):
        ticket = await find_ticket(session)
        assert ticket is not None
        assert ticket.count == 1
        assert ticket.incidents[-1] in {i.id for i in session.view().incidents if i.component == "tikv1"}
        assert [entry.what for entry in await session.lookups.tickets.read_history(ticket.id)] == ["opened", "over"]


async def test_session_survives_hostile_responses(lab_env: DockerEnv, sessions: Sessions, tmp_path: Path) -> None:
    """With hostile labels, log lines and PD responses, the session sanitizes its output and still detects a kill."""
    name = "\x1b]0;owned\x07[bold]tikv9[/bold]\u202e"
    await lab_env.add_guest("tikv9", {"com.docker.compose.service": name, "[red]evil[/]": "\x1b[2J"})
    await lab_env.recreate_with("pd2", "STANDIN_HOSTILE=1")
    await lab_env.recreate_with("ycsb", "STANDIN_HOSTILE=1")
    session = await sessions()
    await wait_until_observed(session)
    await asyncio.sleep(6)  # time for every answer and every line to arrive
    assert session.view().cluster.sources["docker"].ok

    await lab_env.run_docker("kill", lab_env.name("tikv1"))

    def is_found() -> bool:
        return any("tikv1" in incident.component for incident in session.view().incidents)

    assert await session.wait_until(is_found, DEADLINE_S), session.view().incidents

    view = session.view()
    texts = [event.text for event in view.timeline] + [f.text for i in view.incidents for f in i.findings]
    assert not [text for text in texts if set(text) & UNSAFE_CHARACTERS]

    # An uncompressed recording must still be valid JSON Lines. All tests keep their state under `tmp_path`.
    await session.close("seen enough")
    (record,) = (tmp_path / "state" / "records").rglob("*.jsonl*")
    for row in record.read_text(errors="strict").splitlines() if record.suffix == ".jsonl" else ():
        json.loads(row)
