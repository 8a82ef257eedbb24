"""Caches and renews the credentials for one API server.

All requests share a single renewal, and failed renewals are retried with exponential backoff.
"""

import asyncio
import dataclasses
import logging
import os
import time
from collections.abc import Sequence
from pathlib import Path

from console.model.platform import PlatformError
from console.util.structs import replace

from .config import KubeAccess, list_files, load_access
from .credential_plugin import run_plugin
from .credentials import FILE_CACHE_S, Credentials, build_credentials, find_plugin, read_authority

FIRST_PAUSE_S = 1.0
MAX_PAUSE_S = 30.0
PROVEN_S = 2.0  # backoff resets after this long without a rejection, since API server replicas may disagree
LEAD_MARGIN_S = 2.0  # renewal starts this long before expiry, plus twice the last renewal's duration
LOG = logging.getLogger(__name__)
# The result of `log_in_ahead`, at most one entry. The next `KubeLogin` with the same settings takes it.
_handed_over: list[tuple[KubeAccess, Credentials]] = []


async def log_in_ahead(context: str) -> None:
    """Run the credential plugin, if any, and keep the result for this process's next login.

    A plugin can only prompt the user before the UI takes over the terminal. Raises PlatformError.
    """
    try:
        access = None if _has_pipe(list_files()) else load_access(context)
    except PlatformError:
        return  # the UI reports an unreadable kubeconfig and can retry
    if access is not None and find_plugin(access) is not None:
        _handed_over[:] = [(access, await KubeLogin(access).wait_for_credentials())]


def _has_pipe(files: Sequence[Path]) -> bool:
    """Return whether any of the files is a pipe, which can be read only once."""
    return any(os.path.exists(file) and not os.path.isfile(file) for file in files)


class KubeLogin:
    """Manages the credentials of one kubeconfig context.

    Raises PlatformError if the static credentials are unusable.
    """

    def __init__(self, access: KubeAccess) -> None:
        self.access = access
        self._present: Credentials | None = None  # None until the plugin has run, and after a rejection
        self._refused: Credentials | None = None  # the last rejected credentials, until a later success
        self._failure: PlatformError | None = None  # the error from the last renewal
        self.reread_failure = ""  # why reloading the kubeconfig failed
        self._renewal: asyncio.Task[None] | None = None
        self._renew_at = 0.0  # Unix time, like the expiry, so it advances while the machine sleeps
        self._adopted_at = 0.0  # monotonic
        self._paused_until = 0.0  # monotonic
        self._pause_s = 0.0
        if find_plugin(access) is None:
            self._adopt(build_credentials(access), 0.0)
        elif _handed_over and replace(_handed_over[0][0], namespace=access.namespace) == access:
            self._adopt(_handed_over.pop()[1], 0.0)

    def get_credentials(self) -> Credentials:
        """Return the current credentials without waiting, and start a renewal if one is due.

        Expired credentials are used until new ones arrive, since the server may still accept them. Raises PlatformError
        if there are none.
        """
        self._begin_due_renewal()
        if self._present is not None:
            return self._present
        if self._renewal is None and self._failure is None and self._refused is not None:
            return self._refused  # during backoff, let the server report the rejection
        raise PlatformError(str(self._failure or "waiting for the kubeconfig login"), retryable=True)

    async def wait_for_credentials(self) -> Credentials:
        """Return valid credentials, waiting for a renewal if necessary. Raises PlatformError."""
        self._begin_due_renewal()
        if self._renewal is not None and not self._has_valid_credentials():
            await asyncio.wait({self._renewal})
            if self._present is not None:
                return self._present
        return self.get_credentials()

    def _has_valid_credentials(self) -> bool:
        return self._present is not None and time.time() < self._present.expires

    def note_refusal(self, credentials: Credentials) -> None:
        """Record that the server rejected these credentials. This is ignored if they have already been replaced."""
        if credentials is self._present:
            self._present = None
            self._refused = credentials

    def note_acceptance(self, credentials: Credentials) -> None:
        """Record that the server accepted these credentials, which resets the backoff."""
        # Rejected credentials are still sent during backoff. If they work after all, they become current again.
        if credentials is self._refused and self._present is None and self._renewal is None:
            self._present = credentials
            self._adopted_at = time.monotonic()
        if credentials is self._present and self._failure is None and time.monotonic() > self._adopted_at + PROVEN_S:
            self._refused = None
            self._pause_s = 0.0
            self._paused_until = 0.0

    def _begin_due_renewal(self) -> None:
        is_due = self._present is None or time.time() >= self._renew_at
        if is_due and self._renewal is None and time.monotonic() >= self._paused_until:
            self._renewal = asyncio.create_task(self._renew(), name="login")

    async def _renew(self) -> None:
        began = time.monotonic()
        is_after_failure = self._refused is not None or self._failure is not None
        try:
            if is_after_failure:
                self._reread_access()
            plugin = find_plugin(self.access)
            response = await run_plugin(plugin, self.access, read_authority(self.access)) if plugin else None
            self._adopt(build_credentials(self.access, response), time.monotonic() - began)
            self._failure = None
        except PlatformError as error:
            LOG.warning("%s", error)
            self._failure = error
        finally:
            self._renewal = None
        if is_after_failure or self._failure is not None:
            max_pause_s = MAX_PAUSE_S if find_plugin(self.access) else FIRST_PAUSE_S  # rereading files is cheap
            self._pause_s = min(max(2 * self._pause_s, FIRST_PAUSE_S), max_pause_s)
            self._paused_until = time.monotonic() + self._pause_s

    def _reread_access(self) -> None:
        """Reload the kubeconfig to pick up credentials from a new login."""
        old_access = self.access
        if not old_access.files or _has_pipe(old_access.files):
            return
        try:
            new_access = load_access(old_access.context, old_access.namespace, old_access.files)
            if (new_access.server, new_access.proxy) != (old_access.server, old_access.proxy):
                raise PlatformError(f"context {old_access.context!r} now points to a different server or proxy")
            self.access = new_access
            self.reread_failure = ""
        except PlatformError as error:
            self.reread_failure = str(error)

    def _adopt(self, credentials: Credentials, took_s: float) -> None:
        """Start using these credentials, and schedule their renewal. `took_s` is how long obtaining them took."""
        now = time.time()
        if credentials.expires <= now:  # clock skew; avoid running the plugin for every request
            credentials = dataclasses.replace(credentials, expires=now + FILE_CACHE_S)
        left_s = credentials.expires - now

        # A plugin may return its cached token until the token expires, so renewing early again would not help.
        is_same = self._present is not None and self._present.expires == credentials.expires
        lead_s = 0.0 if is_same else min(2 * took_s + LEAD_MARGIN_S, left_s / 4)
        self._present = credentials
        self._renew_at = credentials.expires - lead_s
        self._adopted_at = time.monotonic()

    async def close(self) -> None:
        """Cancel a running renewal and its plugin."""
        if (renewal := self._renewal) is not None:
            renewal.cancel()
            await asyncio.wait({renewal})
            self._renewal = None
