"""Delivers one alert to one address: to PagerDuty, to a file, or by apprise. All of it blocks."""

from __future__ import annotations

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

from console.boundary.web_api import ApiError, call_api
from console.reports.markup import align_tables
from console.settings import AlertRoute
from console.util.safe_output import clean_line
from console.util.secrets import redact_known_secrets

from .alert import Alert, Phase, RouteError, resolve_address

MAX_ANSWER_LENGTH = 120  # characters: services begin with the reason, and pages of HTML hold none
_ANSWER_LINE = re.compile(r"\s*Response Details:\s*(.*)", re.DOTALL)
_CONNECTION_ERROR = re.compile(
    r"\[Errno -?\d+\] ([\w ,-]+)|((?:Read|Connect\w*) timed out)|(certificate verify failed[\w :-]*)|"
    r"\[SSL: \w+\] ([\w ]+)|((?:Remote end c|C)losed connection[\w ]*)|(Connection (?:to \S+ )?timed out)"
)

PAGERDUTY_URL = "https://events.pagerduty.com/v2/enqueue"
DEADLINE_S = 10.0


def describe_refusal(log_lines: Sequence[tuple[str, str]]) -> str:
    """Return the summary with the first words of the answer.

    The summary names the status; the answer itself, or the error of the connection, stands in a line for debugging.
    Such a line also holds the address, which is a secret, so only known parts of it are passed on.

    Args:
        log_lines: Level and text of apprise's lines.
    """
    summary = next((text for level, text in reversed(log_lines) if level in ("WARNING", "ERROR")), "no reason given")
    details = [detail for level, text in log_lines if level == "DEBUG" and (detail := _read_detail(text))]
    return clean_line(": ".join([summary.rstrip(". "), *details[-1:]]), 250)


def _read_detail(text: str) -> str:
    if answer := _ANSWER_LINE.fullmatch(text):
        message = " ".join(_decode_response(answer[1]).split())
        return "" if message.startswith("<") else message[:MAX_ANSWER_LENGTH]
    error = _CONNECTION_ERROR.search(text) if "Exception" in text else None
    return next(filter(None, error.groups()), "").strip().lower() if error else ""


def _decode_response(text: str) -> str:
    """Return the text of an answer that was logged as Python writes bytes."""
    try:
        raw = ast.literal_eval(text)
    except (ValueError, SyntaxError, MemoryError, RecursionError):
        return text
    return raw.decode(errors="replace") if isinstance(raw, bytes) else text


class DeliveryError(Exception):
    """An alert did not arrive.

    Args:
        wait_s: The pause that the other side asked for.
        final: Another try is useless.
    """

    def __init__(self, reason: str, wait_s: float = 0.0, *, final: bool = False) -> None:
        super().__init__(redact_known_secrets(reason)[:300])
        self.wait_s = wait_s
        self.final = final


def check_address(address: str) -> None:
    """Check that an alert could be sent to an address, without sending any. It blocks. Raises DeliveryError."""
    kind, _, rest = address.partition(":")
    if kind == "pagerduty" and not rest.startswith("//"):
        if not rest.partition("@")[0]:
            raise DeliveryError("pagerduty: requires a service integration key", final=True)
    elif kind == "file":
        path = Path(rest).expanduser()
        if not rest or path.is_dir() or not path.parent.is_dir():
            raise DeliveryError(f"file:{rest} must be a file in an existing directory", final=True)
    else:
        _build_notifier(address)


def deliver_alert(address: str, alert: Alert) -> None:
    """Deliver an alert. Raises DeliveryError."""
    kind, _, rest = address.partition(":")
    if kind == "pagerduty" and not rest.startswith("//"):
        _send_to_pagerduty(rest, alert)
    elif kind == "file":
        _append_line(Path(rest).expanduser(), to_builtins(alert))
    else:
        _send_by_apprise(address, alert)


def _send_to_pagerduty(rest: str, alert: Alert) -> None:
    """Send an alert to `KEY`, or `KEY@URL` for another service that accepts PagerDuty's events (version 2)."""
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
    import apprise

    good = apprise.NotifyType.SUCCESS
    bad = apprise.NotifyType.FAILURE
    if alert.phase is Phase.OVER:
        kind = good
    elif alert.severity == "critical":
        kind = bad
    else:
        kind = apprise.NotifyType.WARNING
    _send_notification(address, alert.title, alert.text, kind, apprise.NotifyFormat.TEXT)


def deliver_to_route(route: AlertRoute, title: str, text: str, files: Sequence[Path]) -> Exception | None:
    """Deliver a report to a route of the settings, and return the error if that fails."""
    try:
        deliver_report(resolve_address(route), title, text, files)
    except (DeliveryError, RouteError) as error:
        return error
    return None


def deliver_report(address: str, title: str, text: str, files: Sequence[Path] = ()) -> None:
    """Deliver a report (Markdown), with files if the service accepts them. Raises DeliveryError."""
    import apprise

    kind, _, rest = address.partition(":")
    if kind == "pagerduty" and not rest.startswith("//"):
        raise DeliveryError("PagerDuty accepts incidents, not reports", final=True)
    if kind == "file":
        _append_line(Path(rest).expanduser(), {"title": title, "text": text, "at": time.time()})
    else:
        shown_text = text if kind in ("mailto", "mailtos") else align_tables(text)
        _send_notification(
            address,
            title,
            text=shown_text,
            kind=apprise.NotifyType.INFO,
            form=apprise.NotifyFormat.MARKDOWN,
            files=files,
        )


def _send_notification(
    address: str, title: str, text: str, kind: Any, form: Any = None, files: Sequence[Path] = ()
) -> None:
    attachments = [str(f) for f in files] or None
    # A client that follows a redirect to a page, such as a login, asks for that page without the message, and takes it
    # for success. Only 307 and 308 keep the message.
    for follows in (False, True):
        notifier = _build_notifier(address, follows=follows)
        logged_messages: list[tuple[str, str]] = []
        # apprise may wait for a service's rate limit; the timeout limits how long the next alert has to wait.
        if notifier.notify(
            text,
            title,
            kind,
            body_format=form,
            attach=attachments,
            timeout=3 * DEADLINE_S,
            log_level=logging.DEBUG,
            log_callback=partial(_keep_line, logged_messages),
        ):
            return
        reason = describe_refusal(logged_messages)
        if not any(f"error={status}" in reason for status in (307, 308)):
            break
    raise DeliveryError(f"the service did not accept the message: {reason}")


def _build_notifier(address: str, *, follows: bool = False) -> Any:
    """Return apprise for one address. Raises DeliveryError for an address that it refuses.

    Args:
        follows: Redirects too.
    """
    import apprise

    log = logging.getLogger("apprise")  # its lines hold addresses, which are secrets, so they are kept from other logs
    log.propagate = False
    log.setLevel(logging.DEBUG)  # the reason of a refusal is logged for debugging
    if not log.handlers:
        log.addHandler(logging.NullHandler())
    notifier = apprise.Apprise(asset=apprise.AppriseAsset(http_redirects=follows))
    if not notifier.add(address):  # it knows the addresses that Slack, Discord and others show for copying
        scheme = address.partition("://")[0].lower()
        if scheme in ("http", "https"):
            raise DeliveryError(
                f"a webhook URL must start with {scheme.replace('http', 'json')}://, not {scheme}://", final=True
            )
        raise DeliveryError("unsupported or incomplete apprise URL", final=True)
    if "overflow=" not in address:
        for service in notifier:  # a text that is too long for a service becomes several messages
            service.overflow_mode = apprise.OverflowMode.SPLIT
    return notifier


def _keep_line(lines: list[tuple[str, str]], entry: Any, _service: Any) -> None:
    lines.append((entry.level, entry.message))
