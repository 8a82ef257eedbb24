"""Test that trade-off descriptions use measured values, and still render when there is no data.

The advisor explains five of the console's design trade-offs, with titles such as "Simple and powerful" or "Global and
local". Each description ends with a count of "Breaches": cases where the console missed its goal.
"""

from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from console.extras.advisor.fact import AdviceRequest, FactSources
from console.extras.advisor.tension_facts import (
    MEASUREMENT_FORMATTERS,
    NOT_MEASURED,
    describe_trade_off,
    load_trade_offs,
)
from console.extras.advisor.wording import Question
from console.model.fault import Injection
from console.model.incidents.diagnosis import Advice, DiagnosisStatus
from console.storage.advice import add_advice
from console.storage.audit_log import audit
from console.storage.database import open_database
from console.storage.journal import Journal


def _build_request(text: str, db: object = None) -> AdviceRequest:
    question = cast(Question, SimpleNamespace(text=text))
    return AdviceRequest(question, cast(FactSources, SimpleNamespace(db=db)), None)


def test_every_claim_placeholder_has_a_formatter() -> None:
    assert set(load_trade_offs()) == {"privacy", "speed", "simplicity", "openness", "locality"}
    for trade_off in load_trade_offs().values():
        for claim in trade_off.claims:
            claim.format(**dict.fromkeys(MEASUREMENT_FORMATTERS, "1"))  # raises KeyError for an unknown placeholder


@pytest.mark.parametrize("name", list(load_trade_offs()))
async def test_trade_off_renders_without_data(name: str) -> None:
    (fact,) = await describe_trade_off(_build_request(f"resolve {name}"))
    assert load_trade_offs()[name].decided in fact.text
    assert "{" not in fact.text
    assert "Breaches" in fact.text


@pytest.mark.parametrize("name", ["simplicity", "openness"])
async def test_violations_come_from_the_database(name: str, tmp_path: Path) -> None:
    """A refused request breaches "simplicity". A day over the 1 USD model budget breaches "openness"."""
    async with open_database(tmp_path, repair=True) as db:
        await audit.append(db, "ann", "refused", {})
        await add_advice(db, "lab", Advice("why", "ask", "model", DiagnosisStatus.DONE, "so"), usd=2.0)
        (fact,) = await describe_trade_off(_build_request(name, db))
    assert fact.text.endswith(": 1.")


async def test_times_come_from_the_journal(tmp_path: Path) -> None:
    async with open_database(tmp_path, repair=True) as db:
        await Journal(db, "lab").begin(Injection("i1", "lab", "kill", ()))
        await db.execute("UPDATE steps SET at_wall = 10")
        for number, (state, at) in enumerate((("verified", 12.5), ("reverting", 20.0), ("reverted", 23.0)), 1):
            await db.execute("INSERT INTO steps VALUES ('i1', ?, ?, ?, '')", (number, state, at))
        (fact,) = await describe_trade_off(_build_request("speed", db))
    assert "2.5s (median of 1; slowest 2.5s)" in fact.text  # injection: 10s to 12.5s
    assert "3.0s (median of 1" in fact.text  # revert: 20s to 23s
    assert NOT_MEASURED not in fact.text


async def test_generic_question_lists_all_trade_offs() -> None:
    (fact,) = await describe_trade_off(_build_request("which are there?"))
    assert fact.text.count("\n- ") == 4  # five bullets; the first follows no newline


@pytest.mark.parametrize(("side", "name"), [("simple", "simplicity"), ("open", "openness"), ("global", "locality")])
async def test_trade_off_is_found_by_one_of_its_sides(side: str, name: str) -> None:
    (fact,) = await describe_trade_off(_build_request(side))
    assert load_trade_offs()[name].decided in fact.text
