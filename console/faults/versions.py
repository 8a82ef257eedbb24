"""Lists what older PD and TiKV releases lack.

Parsers accept the response formats of all supported releases, so only behavior depends on a version number.
"""

import re
from typing import NamedTuple

from console.model.component import Role

_VERSION_PATTERN = re.compile(r"v?(\d{1,4})\.(\d{1,4})\.(\d{1,4})\b")
# These previews of 9.0 predate the features that were added in later patches of 8.5.
_EARLY_PREVIEW = re.compile(r"v?9\.0\.0-(alpha|beta\.1)\b")
_EARLY_PREVIEW_BASE = (8, 5, 1)


class Feature(NamedTuple):
    """A server capability, and the first release that has it."""

    since: tuple[int, int, int]
    limitation: str  # what applies to earlier releases

    def is_missing_in(self, version: str | None) -> bool:
        """Return whether the version is known and predates the feature."""
        release = _EARLY_PREVIEW_BASE if _EARLY_PREVIEW.match(version or "") else parse_version(version)
        return release is not None and release < self.since


_SUPPORT = Feature((6, 5, 0), "releases before 6.5 are unsupported")
# Earlier releases ignore `persist=false` and rewrite their config file.
VOLATILE_SETTINGS = Feature((7, 4, 0), "no faults that change store settings, such as `long-absence`")
GRACEFUL_SHUTDOWN = Feature((8, 5, 5), "`stop` and `restart` do not move leaders first")
_FEATURES_BY_ROLE = {
    Role.PD: (_SUPPORT, Feature((8, 5, 5), "slow-store evictions are inferred from slow scores")),
    Role.STORE: (
        _SUPPORT,
        VOLATILE_SETTINGS,
        GRACEFUL_SHUTDOWN,
        Feature((8, 5, 5), "no inter-store latency metrics"),
        Feature((8, 5, 7), "a hung disk looks like a slow disk or partition"),
    ),
}


def parse_version(version: str | None) -> tuple[int, ...] | None:
    """Parse text such as `v7.5.1-pre`, or return None if it is not a version."""
    match = _VERSION_PATTERN.match(version or "")
    return tuple(map(int, match.groups())) if match else None


def list_limitations(role: Role, version: str) -> list[str]:
    """Return what a server of this version lacks, or nothing if the version is unknown."""
    return [each.limitation for each in _FEATURES_BY_ROLE.get(role, ()) if each.is_missing_in(version)]
