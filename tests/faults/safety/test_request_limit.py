"""Test that a request can narrow the blast radius of its console and never widen it."""

from unittest import mock

import pytest

from console.model.fault import InjectionRequest, Refusal
from console.util.structs import replace
from tests.faults.environment import LabEnv
from tests.faults.fixtures import InjectorFactory, read_monitored_cluster

ALL_STORES = "all-stores"  # 3 targets


def get_code(refusal: Refusal | None) -> str | None:
    return None if refusal is None else refusal.code


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("console_limit", "request_limit", "selector", "exceeded_limit"),
    [
        pytest.param(3, None, ALL_STORES, None, id="within console limit"),
        pytest.param(3, 3, ALL_STORES, None, id="within both limits"),
        pytest.param(3, 1, ALL_STORES, 1, id="request narrows"),
        pytest.param(3, 1, "tikv1", None, id="within narrowed limit"),
        pytest.param(1, 3, ALL_STORES, 1, id="request cannot widen"),
        pytest.param(1, None, ALL_STORES, 1, id="over console limit"),
    ],
)
async def test_narrower_limit_applies(
    lab_env: LabEnv,
    open_injector: InjectorFactory,
    console_limit: int,
    request_limit: int | None,
    selector: str,
    exceeded_limit: int | None,
) -> None:
    injector = await open_injector(limit=console_limit)
    request = InjectionRequest("pause", selector, {}, allow_quorum_loss=True, limit=request_limit)
    refusal = (await injector.actor.preview(request, read_monitored_cluster)).refusal

    if exceeded_limit is None:
        assert refusal is None
    else:
        assert refusal.code == "BLAST_RADIUS"
        assert f"the limit is {exceeded_limit}: raise `safety.limit`" in refusal.reason


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("scratch", "code"), [(None, "BLAST_RADIUS"), (mock.sentinel.record, None)], ids=["ordinary lab", "scratch lab"]
)
async def test_only_a_scratch_lab_grants_the_whole_cluster(
    lab_env: LabEnv, open_injector: InjectorFactory, scratch: object, code: str | None
) -> None:
    """`whole_cluster` lifts the limit, but only in a disposable (scratch) lab and only if the request sets it."""
    actor = (await open_injector(limit=1)).actor
    request = InjectionRequest("pause", ALL_STORES, allow_quorum_loss=True)
    with mock.patch.object(actor.lab, "find_scratch", return_value=scratch):
        wide = await actor.preview(replace(request, whole_cluster=True), read_monitored_cluster)
        plain = await actor.preview(request, read_monitored_cluster)

    assert get_code(wide.refusal) == code
    assert plain.refusal.code == "BLAST_RADIUS"
