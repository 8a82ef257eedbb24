"""Test the commands that a diagnosis suggests for container engines and Kubernetes."""

from __future__ import annotations

import pytest

from console.model.platform import Action, load_traits
from console.model.vocabulary import FaultType
from console.monitor.diagnose.commands import KnownComponent, fill_commands
from console.monitor.diagnose.signatures import Signature, load_signatures

COMMANDS = (Action.SHOW_LOG, Action.SHOW_USAGE, Action.UNPAUSE)
SIGNATURE = Signature(FaultType.PAUSE, noun="", during="", after="", action="", commands=COMMANDS)


@pytest.mark.parametrize(
    ("container", "platform", "commands"),
    [
        ("tikv1", "docker", ("docker logs --tail 50 tikv1", "docker stats --no-stream", "docker unpause tikv1")),
        (
            "b/tikv1",
            "docker",
            ("docker logs --tail 50 tikv1  # on b", "docker stats --no-stream", "docker unpause tikv1  # on b"),
        ),
        (
            "b\nx/tikv1",
            "docker",
            ("docker logs --tail 50 'b\nx/tikv1'", "docker stats --no-stream", "docker unpause 'b\nx/tikv1'"),
        ),
        ("tikv1", "kubernetes", ("kubectl logs --tail 50 tikv1", "kubectl top pod")),
        ("tikv1", "not installed", ()),
    ],
    ids=["local", "on host b", "invalid host is quoted instead", "Kubernetes has no unpause", "unknown platform"],
)
def test_command_names_the_container_and_its_host(container: str, platform: str, commands: tuple[str, ...]) -> None:
    signature = SIGNATURE.adapt_to((), load_traits(platform))
    component = KnownComponent("tikv1", container, platform)
    assert tuple(fill_commands(signature, component)) == commands


@pytest.mark.parametrize(("store_id", "commands"), [("4", ["pd-ctl scheduler add evict-leader-scheduler 4"]), ("", [])])
def test_command_with_unfilled_placeholder_is_omitted(store_id: str, commands: list[str]) -> None:
    """The only command suggested for latency needs the store ID."""
    known = KnownComponent("tikv1", "tikv1", store_id=store_id)
    assert list(fill_commands(load_signatures()[FaultType.LATENCY], known)) == commands


@pytest.mark.parametrize("signature", load_signatures().values(), ids=lambda signature: signature.fault)
def test_kubernetes_advice_never_mentions_docker(signature: Signature) -> None:
    # Check the default advice, and each variant that a clue selects.
    for clues in ((), *([clue] for clue in signature.when)):
        adapted = signature.adapt_to(clues, load_traits("kubernetes"))
        texts = (
            adapted.confirm,
            adapted.action,
            *fill_commands(adapted, KnownComponent("tikv1", "tikv1", "kubernetes", store_id="4", network="lab")),
        )
        assert [text for text in texts if "docker" in text.lower()] == []
