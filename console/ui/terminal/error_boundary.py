"""The base class of all widgets and screens: an error in one of them is reported to the app, and the widget goes on."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from textual.dom import DOMNode
from textual.message import Message
from textual.widget import Widget


class ErrorBoundary(Widget):
    """A widget that outlives an error in its handlers. Textual would end the widget, and the app with it."""

    @property
    def is_removed(self) -> bool:
        """True once the removal of the widget has begun. Textual's `is_mounted` stays true after it."""
        return self._pruning or self._closing or self._closed

    async def _dispatch_message(self, message: Message) -> None:
        try:
            await super()._dispatch_message(message)
        except Exception as error:  # noqa: BLE001  (the app reports it)
            self.app._handle_exception(error)

    def watch(self, obj: DOMNode, attribute_name: str, callback: Callable[..., Any], init: bool = True) -> None:
        """Follow an attribute of another node, as `data_bind` does. An error here hinders no other follower."""

        @functools.wraps(callback)
        def call_if_present(*values: object) -> Any:
            try:
                return None if self.is_removed else callback(*values)
            except Exception as error:  # noqa: BLE001  (the app reports it)
                self.app._handle_exception(error)
                return None

        super().watch(obj, attribute_name, call_if_present, init)
