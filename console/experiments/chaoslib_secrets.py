"""Finds the secrets in an experiment and the activities that receive them.

A secret of at least `MIN_SECRET_LENGTH` characters is redacted wherever it appears. Redacting a shorter one would
mangle unrelated text, so the entire output of any activity that receives it is withheld instead.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from console.util.secrets import MIN_SECRET_LENGTH

REDACTED_TEXT = "[redacted]"
_SECRET_NAME_PATTERN = re.compile(
    r"(?i)passw|pass$|pwd|secret|token|credential|api_?key|private_?key|pass(phrase|code)"
)
_VARIABLE_PATTERN = re.compile(r"\$\{(\w+)\}|\$(\w+)")


class ExperimentSecrets:
    """An experiment's secret values: everything in `secrets`, plus `configuration` entries with secret-like names."""

    def __init__(
        self, configuration: Mapping[str, Any], secrets: Mapping[str, Any], declared_configuration: Mapping[str, Any]
    ) -> None:
        groups = {k: v if isinstance(v, Mapping) else {k: v} for k, v in secrets.items()}
        named_secrets = [(str(n), v) for group in groups.values() for n, v in group.items()]
        named_secrets += [
            (str(n), v) for n, v in configuration.items() if is_secret(str(n), declared_configuration.get(n))
        ]
        self.values = sorted({leaf for _, v in named_secrets for leaf in _iterate_leaves(v)})
        self._short_names = {
            n for n, v in named_secrets if any(len(leaf) < MIN_SECRET_LENGTH for leaf in _iterate_leaves(v))
        }
        self._short_groups = {k for k, group in groups.items() if self._short_names & {str(n) for n in group}}
        self._has_short_configuration = bool(self._short_names & {str(n) for n in configuration})

    def has_short_secret(self, activity: Any) -> bool:
        """Return whether an activity receives a secret that is too short to redact from its output."""
        provider = activity.get("provider") if isinstance(activity, Mapping) else None
        if not self._short_names or not isinstance(provider, Mapping):
            return False
        groups = provider.get("secrets")
        requested_groups = {str(g) for g in groups} if isinstance(groups, (list, tuple)) else set()
        python = provider.get("type") == "python"  # Python activities can read the entire configuration.
        return bool(
            self._short_names & _find_variable_names(activity)
            or requested_groups & self._short_groups
            or (python and self._has_short_configuration)
        )


def remove_inline_secrets(experiment: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of the experiment that is safe to store, with plain-text secrets redacted."""
    whole_experiment = dict(experiment)
    if isinstance(whole_experiment.get("secrets"), Mapping):
        whole_experiment["secrets"] = {k: _hide_value(v) for k, v in whole_experiment["secrets"].items()}
    if isinstance(whole_experiment.get("configuration"), Mapping):
        whole_experiment["configuration"] = {
            k: REDACTED_TEXT if is_secret(str(k), v) and not isinstance(v, Mapping) else v
            for k, v in whole_experiment["configuration"].items()
        }
    return whole_experiment


def restore_inline_secrets(written_document: Mapping[str, Any], file: Mapping[str, Any]) -> dict[str, Any]:
    """Restore the secrets redacted by `remove_inline_secrets`, using the original file.

    Raises KeyError if the original no longer contains them.
    """
    return {
        k: _restore_value(v, file, k) if k in ("secrets", "configuration") else v for k, v in written_document.items()
    }


def _restore_value(value: Any, holder: Any, key: str) -> Any:
    if isinstance(value, Mapping):
        return {k: _restore_value(v, holder[key], k) for k, v in value.items()}
    return holder[key] if value == REDACTED_TEXT else value


def _hide_value(value: Any) -> Any:
    if not isinstance(value, Mapping):
        return REDACTED_TEXT
    if "type" in value:  # A reference to a secret, not the secret itself.
        return {k: REDACTED_TEXT if k == "default" else v for k, v in value.items()}
    return {k: _hide_value(v) for k, v in value.items()}


def is_secret(name: str, value: Any) -> bool:
    """Return whether a configuration key, or the environment variable it is read from, has a secret-like name."""
    key = str(value.get("key", "")) if isinstance(value, Mapping) else ""
    return bool(_SECRET_NAME_PATTERN.search(name) or _SECRET_NAME_PATTERN.search(key))


def _iterate_leaves(value: Any) -> Iterator[str]:
    if isinstance(value, Mapping):
        for item in value.values():
            yield from _iterate_leaves(item)
    elif isinstance(value, (list, tuple)):
        for item in value:
            yield from _iterate_leaves(item)
    elif value is not None and not isinstance(value, bool) and str(value):
        yield str(value)


def _find_variable_names(value: Any) -> set[str]:
    """Return the names of all `${name}` and `$name` references in a value."""
    if isinstance(value, str):
        return {a or b for a, b in _VARIABLE_PATTERN.findall(value)}
    if isinstance(value, Mapping):
        return {n for item in value.values() for n in _find_variable_names(item)}
    if not isinstance(value, (list, tuple)):
        return set()
    return {name for item in value for name in _find_variable_names(item)}
