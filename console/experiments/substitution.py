"""Substitutes `${name}` variables while an experiment file is validated."""

import copy
from collections.abc import Mapping
from functools import cached_property
from typing import Any

lazy from chaoslib import substitute
lazy from chaoslib.configuration import load_configuration
lazy from chaoslib.secret import load_secrets

from console.util.input.shapes import read_mapping

from .chaoslib.chaoslib_secrets import is_secret


class Substitution:
    """Substitutes variables from a file's configuration and secrets, which are loaded on first use.

    Args:
        variables: The command-line values from `Runtime.variables`.
    """

    def __init__(self, data: Mapping[str, Any], variables: Mapping[str, Any]) -> None:
        self._data = data
        self._variables = variables

    def __call__(self, value: Any) -> Any:
        """Return the value with variables substituted. Variables that cannot be loaded are left unchanged."""
        if not _has_variable(value):
            return value

        configuration, secrets = self._values
        return substitute(value, configuration, secrets)

    def fill_title(self, value: str) -> str:
        """Substitute variables in a title. Secrets are excluded because titles are visible to everyone."""
        if not _has_variable(value):
            return value

        declared_configuration = read_mapping(self._data.get("configuration"))
        public = {k: v for k, v in self._values[0].items() if not is_secret(str(k), declared_configuration.get(k))}
        return str(substitute(value, public, {}))

    @cached_property
    def _values(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """The configuration and secrets that can be loaded without running anything. chaoslib validates the rest."""
        given_configuration = self._variables.get("configuration") or {}
        kept = self._variables.get("secrets") or {}
        configuration: dict[str, Any] = {}
        secrets: dict[str, Any] = {}
        for key, value in read_mapping(self._data.get("configuration")).items():
            configuration |= _try_load(load_configuration, {key: copy.deepcopy(value)}, dict(given_configuration))
        configuration = {k: v for k, v in configuration.items() if read_mapping(v).get("type") != "probe"}
        for key, value in read_mapping(self._data.get("secrets")).items():
            if isinstance(value, Mapping) and value.get("type") != "vault":  # Validation must not contact Vault.
                secrets |= _try_load(load_secrets, {key: value}, configuration, dict(kept))
        return configuration, {k: v for k, v in secrets.items() if isinstance(v, Mapping)}


def _try_load(load: Any, *arguments: Any) -> dict[str, Any]:
    try:
        return dict(load(*arguments))
    except Exception:  # noqa: BLE001 - chaoslib validation reports the error with its field
        return {}


def _has_variable(value: Any) -> bool:
    if isinstance(value, str):
        return "$" in value
    if isinstance(value, Mapping):
        return any(_has_variable(v) for v in value.values())
    if isinstance(value, (list, tuple)):
        return any(_has_variable(v) for v in value)
    return False
