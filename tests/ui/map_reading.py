"""Reads the cluster map from the screen."""

from console.model.view import View

from .driving import open_app


async def read_map(view: View, size: tuple[int, int] = (120, 40)) -> str:
    async with open_app(view=view, size=size) as ui:
        return ui.read_text("#topology")
