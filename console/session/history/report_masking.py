"""Decides what a report may reveal of a demo's masked apps and of a game master's secret fault."""

from collections.abc import Callable, Mapping

from console.model.fault import HIDDEN_NAME, HIDDEN_TITLE
from console.model.results.disruption import Disruption, Note, SessionLog
from console.session.sql_aliases import rename_apps
from console.util.private_text import hide_private
from console.util.structs import replace


def unmask_apps(log: SessionLog) -> SessionLog:
    """Restore the names that a demo masked, because `app1` is another app in each session."""
    return replace(log, disruptions=tuple(_rename(each, log.app_legend) for each in log.disruptions))


def mask_for_audience(each: Disruption, log: SessionLog) -> Disruption:
    """Mask what the demo's screen has not: journal and ticket text, notes, and faults from before the demo."""
    aliases = _list_aliases(log)
    if not each.session or any(app.name in aliases for app in each.apps):
        each = _rename(each, aliases)
    notes = tuple(mask_note(note, log) for note in each.notes)
    return _rewrite(replace(each, revert=rename_apps(each.revert, aliases), notes=notes), hide_private)


def mask_note(note: Note, log: SessionLog) -> Note:
    return replace(note, text=hide_private(rename_apps(note.text, _list_aliases(log))))


def keep_secret(each: Disruption) -> Disruption:
    """Remove everything that would give away a fault which participants are still guessing."""
    if each.kind != HIDDEN_NAME:
        return each
    each = replace(each, title=HIDDEN_TITLE, params={}, diagnosed_fault="", is_misdiagnosed=False)
    return replace(each, cause="", advice="", side_effects=(), blind_spots=())


def _list_aliases(log: SessionLog) -> dict[str, str]:
    return {name: alias for alias, name in log.app_legend.items() if name not in log.app_legend}


def _rename(each: Disruption, new_names: Mapping[str, str]) -> Disruption:
    apps = tuple(replace(app, name=new_names.get(app.name, app.name)) for app in each.apps)
    return _rewrite(replace(each, apps=apps), lambda text: rename_apps(text, new_names)) if new_names else each


def _rewrite(each: Disruption, rewrite: Callable[[str], str]) -> Disruption:
    return replace(
        each,
        title=rewrite(each.title),
        headline=rewrite(each.headline),
        cause=rewrite(each.cause),
        clients=rewrite(each.clients),
        advice=rewrite(each.advice),
        revert=rewrite(each.revert),
        blind_spots=tuple(map(rewrite, each.blind_spots)),
    )
