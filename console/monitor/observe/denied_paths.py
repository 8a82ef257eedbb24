"""Tracks the PD API paths that a proxy denies. A denied request says nothing about the member's health."""

from typing import Any

from console.model.observation import PROXY_FORBIDS

from .supervised_source import HealthReporter

DENIED_STATUSES = (401, 403)


class DeniedPaths:
    """The API paths that a proxy denies for one PD member.

    Denials are reported as the health of a separate observation source. Nothing is reported until the first denial.
    """

    def __init__(self, health: HealthReporter) -> None:
        self._health = health
        self._status_by_path: dict[str, int] = {}
        self._has_reported = False

    def record_response(self, path: str, response: dict[str, Any]) -> dict[str, Any]:
        """Return the response to emit. A denial is marked as a request that never reached the member."""
        status = response.get("status")
        if status in DENIED_STATUSES:
            self._status_by_path[path] = status
            response = {**response, "status": PROXY_FORBIDS, "body": f"{path} was denied with HTTP {status}"}
        elif status:
            self._status_by_path.pop(path, None)
        self._report_health()
        return response

    def _report_health(self) -> None:
        if self._status_by_path:
            paths = ", ".join(f"{path} (HTTP {status})" for path, status in sorted(self._status_by_path.items()))
            self._health.report_failure(f"{self._health.name} denied; check the proxy rules and login for {paths}")
            self._has_reported = True
        elif self._has_reported:
            self._health.report_ok()
