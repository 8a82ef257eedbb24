"""Helpers for querying the advisor with sample UI views and an empty database."""

from collections.abc import AsyncGenerator

from console.extras.advisor.advisor import Advisor, Conversations
from console.extras.advisor.fact import FactSources
from console.model.incidents.diagnosis import Advice, AttachedFile
from console.model.view import View
from console.session.history.run_reports import Reports
from console.session.history.text_search import TextSearch
from console.session.history.tickets import Tickets
from console.settings import Settings
from console.util.structs import replace
from tests.ui import fakes


def build_diagnosed_view() -> View:
    """Return a view in which the console killed a store and the rules diagnosed it."""
    view = fakes.STATES["diagnosed"]
    assert view.diagnosis is not None
    assert view.diagnosis.diagnosis is not None
    return replace(view, verdicts={i.id: view.diagnosis.diagnosis for i in view.incidents})


def build_fact_sources(view: View | None, *, secret: bool = False, exam: bool = False) -> FactSources:
    return FactSources(lambda: view, Tickets(), Reports(), TextSearch(), has_secret=secret, in_drill=exam)


def build_advisor(view: View | None, settings: Settings | None = None, **more: bool) -> Advisor:
    return Advisor(build_fact_sources(view, **more), settings or Settings(), Conversations(None, ""))


async def wait_for_answer(growing: AsyncGenerator[Advice]) -> Advice:
    return [answer async for answer in growing][-1]


async def ask_advisor(view: View | None, question: str, mode: str = "", *, file: str = "", **more: bool) -> Advice:
    """Ask a question and return the final answer."""
    material = AttachedFile("change", file) if file else None
    return await wait_for_answer(build_advisor(view, None, **more).ask(question, mode, material=material))
