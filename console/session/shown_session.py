"""The common part of sessions that are only shown, as flight records and pictures are: they have no cluster to ask."""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, cast

from console.extras import load_extra

from .desks import Desks

if TYPE_CHECKING:
    from console.model.session_api import AdvisorApi


class ShownSession:
    """The part of `SessionApi` that is the same for all shown sessions."""

    def relax_polling(self, relaxed: bool) -> None:
        """Do nothing: there is no polling."""

    def watch_regions(self, is_watching: bool) -> None:
        """Do nothing: the regions are those that were recorded."""

    @cached_property
    def desks(self) -> Desks:
        """Desks without stored data: only the console's own texts can be searched."""
        return Desks()

    def advisor(self) -> AdvisorApi:
        """Return the advisor over the shown data."""
        return cast("AdvisorApi", load_extra("build_record_advisor")(self))

    def cancel_diagnosis(self) -> bool:
        """Return False: no diagnosis is streaming."""
        return False

    def note(self, text: str) -> None:
        """Do nothing: the timeline of a shown session is fixed."""
