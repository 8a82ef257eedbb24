"""Outages of the shop in which no server fails. They apply to the statements and logins of `AppClients`."""

import asyncio

from console.sim.physics.sql import layer
from console.sim.physics.sql.errors import ErrorCode, SqlError
from console.sim.physics.sql.session import APP_LOGIN
from console.sim.physics.sql.statements import Statement
from console.sim.physics.sql.tables import APP_TABLE
from console.sim.physics.world import World

from .history import Cause, History
from .plan import Step

HANG_STEP_S = 8.0  # In a gradual hang, one more connection hangs after each step.


class SqlOutages:
    """A step's first word is `hang`, `gradual-hang`, `logins`, or the name of an `ErrorCode`."""

    def __init__(self, world: World, history: History) -> None:
        self._world = world
        self._history = history
        self._active: Cause | None = None
        self._hung_count = 0
        find_handler = layer.find_handler

        def find_failing_handler(text: str):
            handler, match = find_handler(text)

            async def run_unless_failing(statement: Statement):
                await self._disturb(statement)
                return await handler(statement)

            return run_unless_failing if self._active and APP_TABLE in text else handler, match

        layer.find_handler = find_failing_handler

    async def run(self, step: Step) -> None:
        self._active = cause = Cause(step.words[0], "sql", "the app", self._world.now)
        self._history.causes.append(cause)
        rejected_users = self._world.sql.shared.users_with_wrong_password
        if cause.kind == "logins":
            rejected_users.add(APP_LOGIN.user)
        await asyncio.sleep(step.seconds)
        rejected_users.discard(APP_LOGIN.user)
        cause.ended = cause.recovered = self._world.now
        self._active = None

    async def _disturb(self, statement: Statement) -> None:
        cause = self._active
        if cause is None:
            return
        if cause.kind in ErrorCode.__members__:
            raise SqlError(ErrorCode[cause.kind])
        is_next = self._hung_count <= (self._world.now - cause.began) / HANG_STEP_S
        if cause.kind == "hang" or (cause.kind == "gradual-hang" and is_next):
            self._hung_count += 1
            await statement.session.connection.wait_until(lambda: self._active is None)
