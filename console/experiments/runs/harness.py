"""The dependencies and steps shared by experiments, campaigns, explorations and trials."""

from collections.abc import Callable
from pathlib import Path

from console.faults.scratch.record import ScratchRecord
from console.model.experiment import Experiment
from console.model.fault import Injection, InjectionRequest, Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import PlatformError
from console.model.session.session_api import RefusedError
from console.session.live import Session
from console.storage import runs

POLL_S = 1.0  # Conditions can be expensive, so they are polled instead of evaluated on every change.


class RunHarness:
    """Gives a runner access to a session's actor, database and clock.

    A command creates one for its session and passes it to the runner. It owns no resources, so it needs no cleanup::

        harness = RunHarness(session, home)
        run = await run_experiment(harness, experiment, print_step)

    Raises RefusedError if the session can only observe.
    """

    def __init__(self, session: Session, home: Path) -> None:
        if session.actor is None:
            raise RefusedError(session.read_only_reason)
        self.session = session
        self.home = home
        self.actor = session.actor
        self.db = session.actor.db
        self.clock = session.clock
        self.project = session.project
        self.mode = session.mode
        self.is_embedded = session.is_embedded
        self.settings = session.settings
        self.pipeline = session.pipeline

    @property
    def record_path(self) -> Path | None:
        """The path of the recording, or None if the session is not recorded."""
        return self.session.recording.path if self.session.recording else None

    async def find_scratch(self) -> ScratchRecord | None:
        """Return the scratch lab record, or None if this is not a scratch lab."""
        try:
            return await self.actor.lab.find_scratch()
        except PlatformError:  # The guard reports an unreachable platform.
            return None

    async def check_blast_radius(self, experiment: Experiment) -> Refusal | None:
        """Return a refusal if an experiment targets several servers before it has passed with fewer, or else None.

        The earlier run must have confirmed its hypothesis. It is a run of the experiment named in `widens`, or of this
        one by default.
        """
        smaller = experiment.widens or experiment.title
        if experiment.max_targets <= 1 or await runs.is_confirmed(self.db, smaller, experiment.max_targets - 1):
            return None
        reason = f"{experiment.max_targets} targets require a confirmed run of {smaller!r} with fewer targets"
        return Refusal(RefusalCode.BLAST_RADIUS, reason)

    async def inject_tracked(
        self, request: InjectionRequest, tracked: list[Injection]
    ) -> tuple[Injection, ...] | Refusal:
        """Inject a fault, and add its injections to `tracked`.

        They are added even if the request fails or is canceled, because it may already have changed the cluster.
        """
        earlier_ids = {injection.id for injection in self.actor.injections}
        try:
            return await self.session.operations.inject(request)
        finally:
            for injection in self.actor.injections:
                if injection.id not in earlier_ids and injection.owner == self.actor.policy.owner:
                    tracked.append(injection)

    async def wait_until(self, condition: Callable[[], bool], timeout_s: float) -> bool:
        """Poll a condition on the cluster clock. Return False if it is still false after `timeout_s`."""
        deadline = self.clock.now() + timeout_s
        while not condition():
            if self.clock.now() >= deadline:
                return False
            await self.clock.sleep(POLL_S)
        return True
