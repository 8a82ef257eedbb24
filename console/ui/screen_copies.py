"""Exports screen content: screenshots as SVG, and the session summary."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from textual.app import App

from console.model.view import View
from console.util.data_folder import claim_path, make_private_folder
from console.util.secrets import redact_secrets

lazy from .closing_card import ClosingCard
lazy from .results.result_export import save_result


def save_screenshot(app: App[Any], directory: Path) -> tuple[str, str]:
    """Save an SVG screenshot and return a (message, tone) pair for the footer."""
    try:
        path = claim_path(make_private_folder(directory) / f"chaos-console-{datetime.now(UTC):%Y%m%dT%H%M%S}.svg")
        path.write_text(redact_secrets(app.export_screenshot()), encoding="utf-8")
    except OSError as error:
        return (f"failed to save screenshot: {error.strerror or error} ({directory})", "bad")
    return (f"saved {path}", "good")


def save_card(view: View, directory: Path) -> tuple[str, str]:
    """Save the session summary and return a (message, tone) pair for the footer."""
    try:
        page = save_result(ClosingCard(view).build_result(), directory)
    except OSError as error:
        return (f"failed to save summary: {error.strerror or error} ({directory})", "bad")
    location = f"{page.name} in the screenshot directory" if view.is_presented else str(page)
    return (f"saved {location} with its SVG", "good")
