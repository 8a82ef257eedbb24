"""Determines from an app's settings whether it uses the SQL endpoint or the PD endpoints."""

import os

from console.model.application import SIMULATED_SCHEME, SimulatedKind
from console.settings import ApplicationSettings

from .command_line import PD_VARIABLE, SQL_VARIABLES, fill_placeholders, uses_sql_endpoint


def asks_for_sql(settings: ApplicationSettings) -> bool:
    """Return whether it is a simulated SQL app, or its commands or HTTP request contain a SQL placeholder.

    A variable such as `$SQL_ENDPOINT` does not count if it is already set in the user's environment.
    """
    if settings.is_simulated and SimulatedKind(settings.url.removeprefix(SIMULATED_SCHEME)).uses_sql:
        return True
    text = _join_texts(settings)
    for variable in filter(os.environ.__contains__, SQL_VARIABLES.values()):
        text = text.replace(f"${variable}", "").replace(f"${{{variable}}}", "")
    return uses_sql_endpoint(text)


def asks_for_pd(settings: ApplicationSettings) -> bool:
    """Return whether a command or request has the PD placeholder."""
    text = _join_texts(settings)
    return fill_placeholders(text, {PD_VARIABLE: ""}) != text


def _join_texts(settings: ApplicationSettings) -> str:
    texts = (*settings.command, settings.url, settings.data, *settings.headers, settings.check, settings.verify)
    return "\n".join(texts)
