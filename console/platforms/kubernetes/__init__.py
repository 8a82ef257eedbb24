"""Kubernetes as a platform: the pods of one namespace, broken by Chaos Mesh."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.model.observation import KUBE
from console.model.platform import Action, Traits

if TYPE_CHECKING:
    from .platform import KubePlatform

TRAITS = Traits(
    title="pods",
    source=KUBE,
    is_proxied=True,
    commands={
        Action.SHOW_LOG: "kubectl logs --tail 50 {container}{place}",
        Action.SHOW_LONG_LOG: "kubectl logs --tail 100 {container}{place}",
        Action.SHOW_USAGE: "kubectl top pod{place}",
        Action.START: "kubectl describe pod {container}{place}",  # a pod starts by itself, unless something hinders it
    },
    place=" -n {namespace}",
    wording={
        "network": {
            "action": "Look for a NetworkChaos or a NetworkPolicy on {c}, then at its node's network.",
            "confirm": "Its port answers inside the pod, and not from another pod.",
        },
        "exit": {"confirm": "kubectl describe pod shows its last state as Terminated, and not as OOMKilled."},
        "exits": {"confirm": "kubectl logs --previous shows the last lines before the exit."},
        "memory": {"confirm": "kubectl top pod shows how close it is to the limit."},
        "oom": {"confirm": "kubectl describe pod gives OOMKilled as the reason of its last state."},
        "cpu": {"confirm": "kubectl top pod shows its CPU use, and whether that stays at a limit."},
    },
)


def build_platform() -> KubePlatform:
    """Return the platform."""
    from .platform import KubePlatform

    return KubePlatform()
