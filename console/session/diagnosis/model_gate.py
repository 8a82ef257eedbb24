"""The gate for every request to a language model: consent, the daily budget and the audit log."""

import asyncio
import logging
import os
from collections.abc import Mapping
from pathlib import Path

from console.monitor.diagnose.llm.message import TokenUsage
from console.monitor.diagnose.llm.model_client import (
    HIGHEST_PRICE,
    NO_MODEL_REASON,
    ModelClient,
    RequestRefusedError,
    build_model_settings,
    estimate_cost,
)
from console.settings import Settings, get_state_dir
from console.storage import StorageError
from console.storage.audit_log import audit
from console.storage.audit_log.model_use import (
    CONSENT_ACTION,
    BudgetError,
    read_consent,
    reserve_cost,
    settle_cost,
    write_consent,
)
from console.storage.database import open_database
from console.util.own_process import describe_operator
from console.util.safe_output import clean_line

LOG = logging.getLogger(__name__)
NOT_ENABLED_REASON = 'the model is not enabled; set model = "haiku" under [diagnose] in the config file'


class ModelGate:
    """Decides whether a request may go to the model, and audits it. Implements `RequestGate` and `ModelConsent`.

    The user consents in the config file, or by answering `question`. An answer applies to one server. Environment
    variables are not consent, because they are often exported for other tools.

    A request first reserves its maximum cost in the audit log, so all processes share one budget. If the request is
    interrupted, its actual cost is unknown, and the reservation stands.

    Args:
        home: The data directory, if it is not the user's.
        is_requested: The command line asks for the model, which is consent for this command.
    """

    def __init__(
        self,
        settings: Settings,
        home: Path | None = None,
        environ: Mapping[str, str] = os.environ,
        *,
        is_requested: bool = False,
    ) -> None:
        self.model = build_model_settings(settings.diagnose, environ)
        self._is_enabled = is_requested or settings.diagnose.enables_model
        self._budget_usd = settings.advisor.budget
        self._home = home or get_state_dir()

    def create_client(self) -> ModelClient:
        """Return a client whose requests pass this gate."""
        return ModelClient(self.model, self)

    @property
    def refusal(self) -> str:
        """Why the model cannot be used and how to enable it, or an empty string."""
        if not self.model.is_available:
            return NO_MODEL_REASON
        return "" if self._read_consent() else NOT_ENABLED_REASON

    @property
    def question(self) -> str:
        """What the user is asked to allow. Empty if there is no model, or the user has decided."""
        if not self.model.is_available or self._read_consent() is not None:
            return ""
        cost = "" if self.model.is_free else f" Requests cost money, up to {self._budget_usd:g} USD per day."
        return (
            f"Diagnosis, ask and synth can use {clean_line(self.model.model, 80)} at "
            f"{clean_line(self.model.server, 200)}. It would receive your questions, the files that you name, cluster "
            "state, tickets, reports, server log lines and SQL statements without their values. Known secrets are "
            f"redacted, but files and logs can contain your data.{cost}"
        )

    def _read_consent(self) -> bool | None:
        return self._is_enabled or read_consent(self._home, self.model.server)

    async def store_answer(self, *, is_allowed: bool) -> str:
        """Store the answer to `question`. Return an error message, or an empty string."""
        server = self.model.server
        try:
            async with open_database(self._home) as db:
                await audit.append(db, describe_operator(), CONSENT_ACTION, {"server": server, "consent": is_allowed})
            await asyncio.to_thread(write_consent, self._home, server, is_allowed=is_allowed)
        except (StorageError, OSError) as error:
            return f"failed to store the answer, so the model is not used: {error}"
        return ""

    async def admit(self, most: TokenUsage, subject: Mapping[str, object]) -> None:
        """Audit a request, and reserve the cost of `most`. Raises RequestRefusedError if it must not be sent."""
        if refusal := self.refusal:
            raise RequestRefusedError(refusal)
        details = {**subject, "model": self.model.model, "server": self.model.server}
        try:
            async with open_database(self._home) as db:
                await reserve_cost(db, describe_operator(), details, self._price(most), self._budget_usd)
        except BudgetError as error:
            reason = f"the daily budget of {self._budget_usd:g} USD is exhausted; raise advisor.budget"
            raise RequestRefusedError(reason) from error
        except StorageError as error:
            raise RequestRefusedError(f"failed to audit the model request: {error}") from error

    async def settle(self, most: TokenUsage, used: TokenUsage) -> None:
        """Replace the reservation for `most` with the cost of `used`."""
        if self.model.is_free:
            return
        try:
            async with open_database(self._home) as db:
                await settle_cost(db, describe_operator(), reserved_usd=self._price(most), usd=self._price(used))
        except StorageError as error:
            LOG.warning("failed to record the cost of a model request, so its reservation stands: %s", error)

    def _price(self, usage: TokenUsage) -> float:
        return 0.0 if self.model.is_free else estimate_cost(self.model.model, usage, HIGHEST_PRICE) or 0.0
