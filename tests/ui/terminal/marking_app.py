"""Runs `tests.ui.demo_app` with one more key, which reports that all earlier keys have been handled.

F12 returns to an idle dashboard and writes `<mark N>` as the terminal title, where N counts from 1.
"""

import sys
from unittest.mock import patch

from textual.binding import Binding

from console.ui.app import ConsoleApp
from tests.ui import demo_app


class MarkingApp(ConsoleApp):
    BINDINGS = [Binding("f12", "mark", priority=True)]
    _mark_count = 0

    async def action_mark(self) -> None:
        self.current.close_overlay()
        dashboard = await self.show_dashboard()
        dashboard.close_overlay()
        dashboard.set_filter("")
        self._mark_count += 1
        self.write_sequence(f"\x1b]2;<mark {self._mark_count}>\x07")


if __name__ == "__main__":
    with patch.object(demo_app, "ConsoleApp", MarkingApp):
        sys.exit(demo_app.main())
