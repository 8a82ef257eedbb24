"""`EngineError`, and helpers for formatting Docker engine error messages."""

import re

from console.model.platform import PlatformError
from console.util.http.http_client import HttpError

_FULL_ID = re.compile(r"[0-9a-f]{64}")


class EngineError(PlatformError):
    """The Docker engine rejected a request, failed, or did not respond."""


def shorten_id(container: str) -> str:
    """Shorten a full container ID to 12 characters, as in `docker ps`. Names are returned unchanged."""
    return container[:12] if _FULL_ID.fullmatch(container) else container


def describe_engine_error(error: BaseException) -> str:
    """Translate an OS, TLS or urllib3 error into a one-line message for the user."""
    if isinstance(error, HttpError):
        error = error.__cause__ or error
    text = str(getattr(error, "explanation", None) or error)  # the engine's message, without the request URL
    for known, message in (
        ("FileNotFoundError", "the engine socket does not exist"),
        ("Connection refused", "connection refused"),
        ("ConnectionRefusedError", "connection refused"),
        ("Permission denied", "permission denied on the engine socket; join the `docker` group or use sudo"),
        ("CERTIFICATE_VERIFY_FAILED", "its certificate is not signed by the CA of this context"),
        ("certificate required", "it requires a client certificate, and this context has none"),
        ("HTTP response to HTTPS", "it does not support TLS"),
        ("WRONG_VERSION_NUMBER", "it does not support TLS"),
        ("unknown ca", "it does not trust the client certificate's CA"),
        ("timed out", "timed out"),
        ("TimeoutError", "timed out"),
        ("Disconnected", "the engine closed the connection"),
        ("ConnectionResetError", "the engine closed the connection"),
        ("BrokenPipeError", "the engine closed the connection"),
        ("Connection aborted", "the engine closed the connection"),
        ("Errno -2", "host name not found"),
        ("Errno -3", "host name not found"),
    ):
        if known in text or known in type(error).__name__:
            return message
    return text.splitlines()[0][:200] if text else type(error).__name__
