"""Builds finished runs."""

from types import SimpleNamespace
from typing import cast

from console.model.experiment import Run
from console.model.fault import Outcome


def build_run(id_: str, ended: float) -> Run:
    experiment = SimpleNamespace(title="N-1", on_call="ann, 555-0100")
    given = {"project": "lab", "mode": "LIVE", "rollback": Outcome.PARTIAL, "why": "it died again", "record": ""}
    return cast(
        Run, SimpleNamespace(id=id_, experiment=experiment, ended_wall=ended, reverts=("kill: PARTIAL",), **given)
    )
