"""Finds a lab's stopped instances and starts the ones that a demo needs."""

from console.model.component import SERVER_ROLES, Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
lazy from console.session.live import Session

CLUSTER_ROLES = (*SERVER_ROLES, Role.LOAD)


async def list_stopped_instances(session: Session) -> list[InstanceFacts]:
    """Return the cluster's stopped instances that the console is allowed to start."""
    return [c for c in await _list_startable_instances(session) if not c.running]


async def _list_startable_instances(session: Session) -> list[InstanceFacts]:
    actor = session.actor
    if actor is None or actor.read_only:
        return []
    try:
        instances = await actor.lab.list_instances()
    except PlatformError as error:
        session.note(f"failed to inspect the lab: {error}")
        return []
    return [c for c in instances if c.role in CLUSTER_ROLES and c.labels.get(ALLOW_LABEL, "").lower() == "true"]


async def start_stopped_lab(session: Session) -> None:
    """Start the lab if all of its instances are stopped. A partly stopped lab may be intentional and is left as is."""
    instances = await _list_startable_instances(session)
    if not any(c.running for c in instances):
        await start_instances(session, instances)


async def start_instances(session: Session, stopped_instances: list[InstanceFacts]) -> None:
    """Start these instances, PD first. A failure is added to the timeline as a note."""
    actor = session.actor
    if actor is None or not stopped_instances:
        return
    names = ", ".join(instance.service for instance in stopped_instances)
    session.note(f"starting stopped components for the demo: {names}")
    try:
        for instance in sorted(stopped_instances, key=lambda c: CLUSTER_ROLES.index(c.role)):
            await actor.lab.find_control(instance.id).start(instance.id)
    except PlatformError as error:
        session.note(f"failed to start the lab: {error}")
