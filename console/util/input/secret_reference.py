"""Resolution of secret references, which let the settings specify where a secret is stored instead of its value.

`env:NAME` refers to an environment variable and `secret:PATH` to a file. `vault:PATH#KEY` refers to a field of a
HashiCorp Vault secret, which is accessed with `VAULT_ADDR` and `VAULT_TOKEN`. Every resolved secret is registered for
redaction. The functions in this module are blocking.
"""

import os
from collections.abc import Mapping
from pathlib import Path

from console.util.http.web_api import ApiError, call_api
from console.util.secrets import register_credentials, register_secret

from . import caps, text_file
from .shapes import read_mapping

DEFAULT_VAULT_ADDRESS = "http://127.0.0.1:8200"


class MissingSecretError(ValueError):
    """A secret reference could not be resolved. The one-line message names the reference and contains no secret."""


def resolve_secret(reference: str, environ: Mapping[str, str] | None = None) -> str:
    """Resolve a secret reference. Any other string is returned unchanged. Raises MissingSecretError."""
    environ = os.environ if environ is None else environ
    kind, _, rest = reference.partition(":")
    if kind == "env":
        secret = environ.get(rest, "").strip()
        if not secret:
            raise MissingSecretError(f"environment variable {rest} is not set")
    elif kind == "secret":
        try:
            secret = text_file.read_text_file(Path(rest).expanduser(), caps.SECRET_FILE).strip()
        except (OSError, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            raise MissingSecretError(f"failed to read {rest}: {reason}") from error
    elif kind == "vault":
        secret = _read_from_vault(rest, environ)
    else:
        return reference
    register_secret(secret)
    register_credentials(secret)
    return secret


def _read_from_vault(reference: str, environ: Mapping[str, str]) -> str:
    """Read a field of a Vault secret.

    The path is an API path, such as `secret/data/chaos` for KV version 2, which is the default engine at `secret/`.
    """
    path, _, key = reference.partition("#")
    if not path or not key:
        raise MissingSecretError(f"vault:{reference} does not have the form vault:PATH#KEY")
    token = environ.get("VAULT_TOKEN", "")
    if not token:
        raise MissingSecretError(f"vault:{reference} requires VAULT_TOKEN")
    address = environ.get("VAULT_ADDR", DEFAULT_VAULT_ADDRESS).rstrip("/")
    try:
        response = call_api("GET", f"{address}/v1/{path.strip('/')}", headers={"X-Vault-Token": token})
    except ApiError as error:
        message = f"returned HTTP {error.status}" if error.status else str(error)
        raise MissingSecretError(f"vault:{reference}: Vault {message}") from error
    data = read_mapping(read_mapping(response).get("data"))
    fields = read_mapping(data.get("data")) or data  # KV version 2 nests the fields in a second `data`
    if not isinstance(fields.get(key), str) or not fields[key]:
        raise MissingSecretError(f"vault:{reference}: the secret has no text field of that name")
    return str(fields[key])
