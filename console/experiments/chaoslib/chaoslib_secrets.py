"""Finds the secrets in an experiment and the activities that receive them.

A secret of at least `MIN_SECRET_LENGTH` characters is redacted wherever it appears. Redacting a shorter one would
mangle unrelated text, so the entire output of any activity that receives it is withheld instead.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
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
        # A secret outside any group forms a group of its own.
        groups: dict[str, Mapping[Any, Any]] = {}
        for name, value in secrets.items():
            groups[name] = value if isinstance(value, Mapping) else {name: value}

        named_secrets: list[tuple[Any, Any]] = []
        for group in groups.values():
            named_secrets.extend(group.items())
        for name, value in configuration.items():
            if is_secret(str(name), declared_configuration.get(name)):
                named_secrets.append((name, value))

        values: set[str] = set()
        self._short_names: set[str] = set()
        for name, value in named_secrets:
            for leaf in _iterate_leaves(value):
                values.add(leaf)
                if len(leaf) < MIN_SECRET_LENGTH:
                    self._short_names.add(str(name))
        self.values = sorted(values)
        self._short_groups = {name for name, group in groups.items() if self._has_short_name(group)}
        self._has_short_configuration = self._has_short_name(configuration)

    def _has_short_name(self, names: Iterable[Any]) -> bool:
        """Return whether any of these names belongs to a short secret."""
        return any(str(name) in self._short_names for name in names)

    def has_short_secret(self, activity: Any) -> bool:
        """Return whether an activity receives a secret that is too short to redact from its output."""
        provider = activity.get("provider") if isinstance(activity, Mapping) else None
        if not self._short_names or not isinstance(provider, Mapping):
            return False
        if self._short_names & _find_variable_names(activity):
            return True
        groups = provider.get("secrets")
        if isinstance(groups, (list, tuple)) and any(str(group) in self._short_groups for group in groups):
            return True
        # Python activities can read the entire configuration.
        return provider.get("type") == "python" and self._has_short_configuration


def remove_inline_secrets(experiment: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of the experiment that is safe to store, with plain-text secrets redacted."""
    redacted = dict(experiment)
    if isinstance(redacted.get("secrets"), Mapping):
        redacted["secrets"] = {name: _hide_value(value) for name, value in redacted["secrets"].items()}
    if isinstance(redacted.get("configuration"), Mapping):
        configuration = dict(redacted["configuration"])
        for name, value in redacted["configuration"].items():
            if is_secret(str(name), value) and not isinstance(value, Mapping):
                configuration[name] = REDACTED_TEXT
        redacted["configuration"] = configuration
    return redacted


def restore_inline_secrets(written_document: Mapping[str, Any], file: Mapping[str, Any]) -> dict[str, Any]:
    """Restore the secrets redacted by `remove_inline_secrets`, using the original file.

    Raises KeyError if the original no longer contains them.
    """
    restored = dict(written_document)
    for key, value in written_document.items():
        if key in ("secrets", "configuration"):
            restored[key] = _restore_value(value, file, key)
    return restored


def _restore_value(value: Any, original_parent: Any, key: str) -> Any:
    if isinstance(value, Mapping):
        return {k: _restore_value(v, original_parent[key], k) for k, v in value.items()}
    return original_parent[key] if value == REDACTED_TEXT else value


def _hide_value(value: Any) -> Any:
    if not isinstance(value, Mapping):
        return REDACTED_TEXT
    if "type" in value:  # A reference to a secret, not the secret itself.
        reference = dict(value)
        if "default" in reference:
            reference["default"] = REDACTED_TEXT
        return reference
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
        return {braced or bare for braced, bare in _VARIABLE_PATTERN.findall(value)}
    names: set[str] = set()
    if isinstance(value, Mapping):
        for item in value.values():
            names |= _find_variable_names(item)
    elif isinstance(value, (list, tuple)):
        for item in value:
            names |= _find_variable_names(item)
    return names
