"""The owner of a Chaos Mesh object, in its annotations: several consoles may work in one namespace."""

from __future__ import annotations

from collections.abc import Mapping

from console.faults.helper_owner import build_owner_labels, is_owned_elsewhere

from ..lab import KubeLab


def build_annotations(lab: KubeLab, seconds: float) -> dict[str, str]:
    """Return the annotations of an object that is needed for `seconds`."""
    return {name.replace(".", "/", 1): value for name, value in build_owner_labels(lab.folder, seconds).items()}


def is_of_another(lab: KubeLab, annotations: Mapping[str, str]) -> bool:
    """Return whether the journal of another data folder answers for the object."""
    return is_owned_elsewhere({str(k).replace("/", ".", 1): str(v) for k, v in annotations.items()}, lab.folder)
