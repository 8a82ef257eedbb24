"""Test the commands that a diagnosis suggests for container engines and Kubernetes."""

import pytest

from console.model.observation import PLATFORM, Observation
from console.model.platform import Action, load_traits
from console.model.vocabulary import FaultType
from console.monitor.diagnose.commands import KnownComponent, fill_commands, find_component
from console.monitor.diagnose.signatures import Signature, load_signatures
from console.monitor.state.fold import fold_all

COMMANDS = (Action.SHOW_LOG, Action.SHOW_USAGE, Action.UNPAUSE)
EVICT_STORE_4 = """curl -d '{"name":"evict-leader-scheduler","store_id":4}' $PD_URL/pd/api/v1/schedulers"""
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


@pytest.mark.parametrize(("store_id", "commands"), [("4", [EVICT_STORE_4]), ("", [])])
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


def format_action(action: Action, *rows: dict) -> str:
    """Return the Docker command for tikv0, given the platform's rows for tikv0, tikv1 and so on."""
    named_rows = [{"name": f"tikv{number}", "role": "store", **row} for number, row in enumerate(rows)]
    cluster = fold_all([Observation(0, PLATFORM, "containers", named_rows)])
    signature = Signature(FaultType.PAUSE, noun="", during="", after="", action="", commands=(action,))
    (command,) = fill_commands(signature.adapt_to(()), find_component("tikv0", cluster))
    return command


@pytest.mark.parametrize(
    ("peer_ip", "option"), [("10.0.0.6", " --ip 10.0.0.5"), ("172.18.0.6", "")], ids=["own address", "host address"]
)
def test_reconnected_server_keeps_its_static_ip(peer_ip: str, option: str) -> None:
    disconnected = {"networks": [], "addresses": ["10.0.0.5:20160"], "advertised_ips": ["10.0.0.5:20160"]}
    peer = {"networks": ["lab"], "addresses": [peer_ip, "10.0.0.6:20160"], "advertised_ips": ["10.0.0.6:20160"]}
    assert (
        format_action(Action.CONNECT, disconnected, peer) == f"docker network connect --alias tikv0{option} lab tikv0"
    )


@pytest.mark.parametrize(("limit_mib", "advised"), [(0, "2g"), (300, "2g"), (2048, "4g"), (16384, "32g")])
def test_advised_memory_limit_is_higher(limit_mib: int, advised: str) -> None:
    command = format_action(Action.RAISE_MEMORY_LIMIT, {"limits": {"Memory": limit_mib << 20}})
    assert command == f"docker update --memory {advised} --memory-swap {advised} tikv0"
