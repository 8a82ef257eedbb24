"""The base class for widgets and screens, which reports their errors to the app instead of crashing."""

import functools
from collections.abc import Callable
from typing import Any

from textual.dom import DOMNode
from textual.message import Message
from textual.widget import Widget


class ErrorBoundary(Widget):
    """A widget that survives errors in its handlers. By default, Textual would stop the widget and exit the app."""

    @property
    def is_removed(self) -> bool:
        """True once the widget is being removed. Textual's `is_mounted` stays True after removal."""
        return self._pruning or self._closing or self._closed

    def on_unmount(self) -> None:
        # A global LRU cache in Textual would keep the rendered lines of up to 1,024 removed widgets.
        self._styles_cache.clear()

    async def _dispatch_message(self, message: Message) -> None:
        try:
            await super()._dispatch_message(message)
        except Exception as error:  # noqa: BLE001  (the app reports it)
            self.app._handle_exception(error)

    def watch(self, obj: DOMNode, attribute_name: str, callback: Callable[..., Any], init: bool = True) -> None:
        """Watch another node's attribute, as `data_bind` does.

        An error in the callback does not affect other watchers.
        """

        @functools.wraps(callback)
        def call_if_present(*values: object) -> Any:
            try:
                return None if self.is_removed else callback(*values)
            except Exception as error:  # noqa: BLE001  (the app reports it)
                self.app._handle_exception(error)
                return None

        super().watch(obj, attribute_name, call_if_present, init)
