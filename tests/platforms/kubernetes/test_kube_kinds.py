"""Test that Chaos Mesh fault descriptions do not describe Docker behavior."""

import re

import pytest

from console.platforms.kubernetes.checks import CHAOS_MESH_FAULTS
from console.platforms.kubernetes.faults.chaos_kinds import ChaosFault

# These faults start from the shared fault catalog, and must override any text that is true only on Docker.
DOCKER_ONLY = re.compile(r"helper|engine|qdisc|aliases|code 137|does not resolve")


@pytest.mark.parametrize("kind", CHAOS_MESH_FAULTS, ids=lambda kind: kind.spec.kind)
def test_symptoms_and_help_have_no_docker_only_terms(kind: ChaosFault) -> None:
    assert not DOCKER_ONLY.findall(f"{kind.spec.signature} {kind.spec.help}")
