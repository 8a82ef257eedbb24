"""Sends alerts and reports to PagerDuty, a file, or an Apprise URL. All delivery functions are blocking."""

import ast
import json
import logging
import re
import time
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import to_builtins
lazy import apprise

from console.reports.markup import align_tables
from console.settings import AlertRoute
from console.util.http.web_api import ApiError, call_api
from console.util.safe_output import clean_line
from console.util.secrets import redact_known_secrets

from .alert import Alert, Phase, RouteError, resolve_address

MAX_ANSWER_LENGTH = 120  # characters of a response to keep; the error reason usually comes first
_ANSWER_LINE = re.compile(r"\s*Response Details:\s*(.*)", re.DOTALL)
_CONNECTION_ERROR = re.compile(
    r"\[Errno -?\d+\] ([\w ,-]+)|((?:Read|Connect\w*) timed out)|(certificate verify failed[\w :-]*)|"
    r"\[SSL: \w+\] ([\w ]+)|((?:Remote end c|C)losed connection[\w ]*)|(Connection (?:to \S+ )?timed out)"
)

PAGERDUTY_URL = "https://events.pagerduty.com/v2/enqueue"
DEADLINE_S = 10.0


def describe_refusal(log_lines: Sequence[tuple[str, str]]) -> str:
    """Build an error message from Apprise's log output.

    Apprise logs the status as a warning or error, and the response body or connection error at debug level. Debug lines
    can contain the secret URL, so only recognized parts of them are included.

    Args:
        log_lines: The (level, text) pairs that Apprise logged.
    """
    summary = "no reason given"
    detail = ""
    for level, text in log_lines:  # the last of each wins
        if level in ("WARNING", "ERROR"):
            summary = text
        elif level == "DEBUG":
            detail = _read_detail(text) or detail

    summary = summary.rstrip(". ")
    return clean_line(f"{summary}: {detail}" if detail else summary, 250)


def _read_detail(text: str) -> str:
    """Return the response body or connection error in a debug line, or an empty string. HTML is left out."""
    if response := _ANSWER_LINE.fullmatch(text):
        body = " ".join(_decode_response(response[1]).split())
        return "" if body.startswith("<") else body[:MAX_ANSWER_LENGTH]

    if "Exception" in text and (error := _CONNECTION_ERROR.search(text)):
        for reason in error.groups():  # each alternative has its own group
            if reason:
                return reason.strip().lower()
    return ""


def _decode_response(text: str) -> str:
    """Decode a response body that was logged as a Python bytes literal."""
    try:
        raw = ast.literal_eval(text)
    except ValueError, SyntaxError, MemoryError, RecursionError:
        return text
    return raw.decode(errors="replace") if isinstance(raw, bytes) else text


class DeliveryError(Exception):
    """Raised when an alert cannot be delivered.

    Args:
        wait_s: Retry delay requested by the service, in seconds.
        final: Whether the failure is permanent and should not be retried.
    """

    def __init__(self, reason: str, wait_s: float = 0.0, *, final: bool = False) -> None:
        super().__init__(redact_known_secrets(reason)[:300])
        self.wait_s = wait_s
        self.final = final


def check_address(address: str) -> None:
    """Validate an address without sending anything. This call blocks. Raises DeliveryError if it is invalid."""
    scheme, _, rest = address.partition(":")
    if scheme == "pagerduty" and not rest.startswith("//"):
        key, _, _ = rest.partition("@")
        if not key:
            raise DeliveryError("pagerduty: requires a service integration key", final=True)
    elif scheme == "file":
        path = Path(rest).expanduser()
        if not rest or path.is_dir() or not path.parent.is_dir():
            raise DeliveryError(f"file:{rest} must be a file in an existing directory", final=True)
    else:
        _build_notifier(address)


def deliver_alert(address: str, alert: Alert) -> None:
    """Send an alert to an address. Raises DeliveryError on failure."""
    scheme, _, rest = address.partition(":")
    if scheme == "pagerduty" and not rest.startswith("//"):
        _send_to_pagerduty(rest, alert)
    elif scheme == "file":
        _append_line(Path(rest).expanduser(), to_builtins(alert))
    else:
        _send_by_apprise(address, alert)


def _send_to_pagerduty(rest: str, alert: Alert) -> None:
    """Send an alert with the PagerDuty Events API v2. `rest` is `KEY`, or `KEY@URL` for a compatible service."""
    key, _, url = rest.partition("@")
    body = {
        "routing_key": key,
        "event_action": "resolve" if alert.phase is Phase.OVER else "trigger",
        "dedup_key": alert.key,
        "payload": {
            "summary": alert.title,
            "source": alert.component or "cluster",
            "severity": alert.severity,
            "custom_details": {"text": alert.text},
        },
    }
    try:
        call_api("POST", url or PAGERDUTY_URL, body, deadline_s=DEADLINE_S)
    except ApiError as error:
        raise DeliveryError(f"PagerDuty: {error}", error.wait_s, final=error.final) from error


def _append_line(path: Path, line: Mapping[str, Any]) -> None:
    try:
        with path.open("a", encoding="utf-8") as file:
            file.write(json.dumps(line) + "\n")
    except OSError as error:
        raise DeliveryError(f"{path}: {error.strerror}") from error


def _send_by_apprise(address: str, alert: Alert) -> None:
    if alert.phase is Phase.OVER:
        kind = apprise.NotifyType.SUCCESS
    elif alert.severity == "critical":
        kind = apprise.NotifyType.FAILURE
    else:
        kind = apprise.NotifyType.WARNING
    _send_notification(address, alert.title, alert.text, kind, apprise.NotifyFormat.TEXT)


def deliver_to_route(route: AlertRoute, title: str, text: str, files: Sequence[Path]) -> Exception | None:
    """Send a report to a configured route. Returns the error on failure, or None on success."""
    try:
        deliver_report(resolve_address(route), title, text, files)
    except (DeliveryError, RouteError) as error:
        return error
    return None


def deliver_report(address: str, title: str, text: str, files: Sequence[Path] = ()) -> None:
    """Send a Markdown report, attaching files if the service supports them. Raises DeliveryError on failure."""
    scheme, _, rest = address.partition(":")
    if scheme == "pagerduty" and not rest.startswith("//"):
        raise DeliveryError("PagerDuty accepts incidents, not reports", final=True)
    if scheme == "file":
        _append_line(Path(rest).expanduser(), {"title": title, "text": text, "at": time.time()})
    else:
        shown_text = text if scheme in ("mailto", "mailtos") else align_tables(text)
        _send_notification(
            address,
            title,
            text=shown_text,
            kind=apprise.NotifyType.INFO,
            body_format=apprise.NotifyFormat.MARKDOWN,
            files=files,
        )


def _send_notification(
    address: str, title: str, text: str, kind: Any, body_format: Any = None, files: Sequence[Path] = ()
) -> None:
    attachments = [str(f) for f in files] or None
    # Only 307 and 308 redirects preserve the request body. Following any other redirect, such as to a login page, would
    # drop the message but appear to succeed.
    for follow_redirects in (False, True):
        notifier = _build_notifier(address, follow_redirects=follow_redirects)
        logged_messages: list[tuple[str, str]] = []
        # Apprise may sleep to respect a rate limit. The timeout limits how long this delays the next alert.
        is_delivered = notifier.notify(
            text,
            title,
            kind,
            body_format=body_format,
            attach=attachments,
            timeout=3 * DEADLINE_S,
            log_level=logging.DEBUG,
            log_callback=partial(_keep_line, logged_messages),
        )
        if is_delivered:
            return

        reason = describe_refusal(logged_messages)
        if not any(f"error={status}" in reason for status in (307, 308)):
            break
    raise DeliveryError(f"the service did not accept the message: {reason}")


def _build_notifier(address: str, *, follow_redirects: bool = False) -> Any:
    """Create an Apprise notifier for an address. Raises DeliveryError if the address is invalid."""
    log = logging.getLogger("apprise")  # these records contain secret URLs, so keep them out of other logs
    log.propagate = False
    log.setLevel(logging.DEBUG)  # failure details are only logged at debug level
    if not log.handlers:
        log.addHandler(logging.NullHandler())

    notifier = apprise.Apprise(asset=apprise.AppriseAsset(http_redirects=follow_redirects))
    if not notifier.add(address):  # Apprise also accepts the native webhook URLs of Slack, Discord, and others
        scheme = address.partition("://")[0].lower()
        if scheme in ("http", "https"):
            raise DeliveryError(
                f"a webhook URL must start with {scheme.replace('http', 'json')}://, not {scheme}://", final=True
            )
        raise DeliveryError("unsupported or incomplete apprise URL", final=True)

    if "overflow=" not in address:
        for service in notifier:  # split text that exceeds the service's limit into several messages
            service.overflow_mode = apprise.OverflowMode.SPLIT
    return notifier


def _keep_line(lines: list[tuple[str, str]], entry: Any, _service: Any) -> None:
    lines.append((entry.level, entry.message))
