"""Finds and starts the containers of a lab that do not run, because a demo needs a whole cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.model.component import SERVER_ROLES, Role
from console.model.platform import PlatformError
from console.observe.own_labels import ALLOW_LABEL

if TYPE_CHECKING:
    from console.observe.container_facts import ContainerFacts
    from console.session.live import Session

CLUSTER_ROLES = (*SERVER_ROLES, Role.LOAD)


async def list_stopped_containers(session: Session) -> list[ContainerFacts]:
    """Return the containers of the cluster that do not run and that the console may start."""
    return [c for c in await _list_startable_containers(session) if not c.running]


async def _list_startable_containers(session: Session) -> list[ContainerFacts]:
    actor = session.components.actor
    if actor is None or actor.policy.read_only:
        return []
    try:
        containers = await actor.lab.list_containers()
    except PlatformError as error:
        session.note(f"the lab cannot be read: {error}")
        return []
    return [c for c in containers if c.role in CLUSTER_ROLES and c.labels.get(ALLOW_LABEL, "").lower() == "true"]


async def start_stopped_lab(session: Session) -> None:
    """Start the lab if nothing of it runs. Somebody may have stopped a single container on purpose."""
    containers = await _list_startable_containers(session)
    if not any(c.running for c in containers):
        await start_containers(session, containers)


async def start_containers(session: Session, stopped: list[ContainerFacts]) -> None:
    """Start these containers, PD first. A failure becomes a note of the session."""
    actor = session.components.actor
    if actor is None or not stopped:
        return
    session.note(f"{', '.join(c.service for c in stopped)} did not run; the demo starts what it needs")
    try:
        for container in sorted(stopped, key=lambda c: CLUSTER_ROLES.index(c.role)):
            await actor.lab.start_container(container.id)
    except PlatformError as error:
        session.note(f"the lab could not be started: {error}")
