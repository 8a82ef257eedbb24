"""Reads finding archives."""

import tarfile
from pathlib import Path


def read_archive(path: Path) -> dict[str, str]:
    with tarfile.open(path) as archive:
        assert {(entry.uname, entry.uid) for entry in archive} == {("", 0)}
        return {entry.name.partition("/")[2]: archive.extractfile(entry).read().decode() for entry in archive}
