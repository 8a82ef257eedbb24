"""The interface of an advisor for free questions from a chat. Without one, search and rules answer."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from console.model.view import View


class ChatAdvisorApi(Protocol):
    """Answers questions without acting on anything. Its text is treated as untrusted: cleaned and cut."""

    @property
    def topics(self) -> Mapping[str, str]:
        """Further commands beside `ask` (`review`, `security`, ...) with their descriptions. A name has at most 32
        lowercase letters, digits, `-` and `_`."""

    async def answer_question(self, topic: str, question: str, view: View) -> str:
        """Answer a question. `topic`: one of `topics`, or `ask`; `view`: the cluster's state. An error is returned as
        text."""
