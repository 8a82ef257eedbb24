"""Steps that disturb a user's link."""

import asyncio
import contextvars

from .history import History, Span
from .host import User
from .link import RequestTrigger
from .plan import Step


class LinkSteps:
    """Each public coroutine runs the step of the same name.

    The last word of a cut can decide what happens to a call whose caller has given up: it is `lost`, or arrives `late`.
    Otherwise, chance decides.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, history: History) -> None:
        self._loop = loop
        self._history = history

    async def link(self, user: User, step: Step) -> None:
        self._begin_problem(user, step.words[0], step)
        await asyncio.sleep(step.seconds)

    async def cut_next_call(self, user: User, step: Step) -> None:
        def cut_link() -> float:
            self._begin_problem(user, "cut", step)
            return 0.0

        user.link.on_next_call = cut_link

    async def cut_at_request(self, user: User, step: Step) -> None:
        """Cut the link at a chosen request. `call 2 response` loses the response to the second one after a call."""
        request_type, skip, direction, *_ = step.words

        def cut_link() -> None:
            self._begin_problem(user, "cut", step)

        user.link.trigger = RequestTrigger(request_type, int(skip), direction == "response", cut_link)

    async def delay_next_call(self, user: User, step: Step) -> None:
        def hold_call() -> float:
            self._record_problem(user, step.seconds)
            return step.seconds

        user.link.on_next_call = hold_call

    def _begin_problem(self, user: User, problem: str, step: Step) -> None:
        if {"lost", "late"} & set(step.words):
            user.link.abandoned_call_loss = float("lost" in step.words)
        user.link.problems.append(problem)
        self._loop.call_later(step.seconds, user.link.problems.remove, problem, context=contextvars.Context())
        self._record_problem(user, step.seconds)

    def _record_problem(self, user: User, seconds: float) -> None:
        self._history.bad_links.append(Span(user.name, self._loop.time(), self._loop.time() + seconds))
