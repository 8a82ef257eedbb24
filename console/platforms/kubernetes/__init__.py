"""Kubernetes platform: pods in one namespace, with faults injected by Chaos Mesh."""

from console.model.exit_codes import ExitCode
from console.model.observation import KUBE
from console.model.platform import Action, ClusterOption, GivenOptions, OpenError, Traits, format_kube_address

lazy from .platform import KubePlatform


def _build_address(options: GivenOptions) -> str:
    """Build a Kubernetes cluster address from the options. An empty context means the current one."""
    context = options.get("kube", "")
    namespace = options.get("namespace", "")
    cluster = options.get("cluster", "")
    is_cluster_of_pods = cluster and not options.get("project")  # --cluster also applies to Compose projects
    if not ("kube" in options or namespace or is_cluster_of_pods):
        return ""
    names_other_platform = any(options.get(name) for name in ("docker_host", "engines", "pd", "project"))
    names_real_cluster = context or namespace or cluster
    conflicts_with_simulator = options.get("sim") and names_real_cluster
    if names_other_platform or conflicts_with_simulator:
        raise OpenError(
            "--kube, --namespace and --cluster cannot be combined with other cluster options", ExitCode.USAGE
        )
    if "/" in namespace or "/" in cluster:
        raise OpenError("--namespace and --cluster must not contain a slash", ExitCode.USAGE)
    return format_kube_address(context, namespace, cluster)


TRAITS = Traits(
    title="pods",
    controller="the API server",
    source=KUBE,
    is_proxied=True,
    commands={
        Action.SHOW_LOG: "kubectl logs --tail 50 {container}{place}",
        Action.SHOW_LONG_LOG: "kubectl logs --tail 100 {container}{place}",
        Action.SHOW_USAGE: "kubectl top pod{place}",
        Action.START: "kubectl describe pod {container}{place}",  # pods start automatically, so show what blocks it
    },
    place=" -n {namespace}",
    balancer_advice=(
        "A Kubernetes Service uses a failed pod until its readiness probe fails, and never closes its connections. "
        "Set the TiDB readiness probe's `periodSeconds` to 2, give your applications a read timeout, and pass it as "
        "`--client-timeout`. To test the Service, pass its NodePort or load balancer address as `--sql`."
    ),
    wording={
        "network": {
            "action": "Check for a NetworkChaos or NetworkPolicy on {c}, then for a hung process or a node problem.",
            "confirm": "Its port responds inside the pod, but not from another pod.",
        },
        "exit": {"confirm": "kubectl describe pod shows its last state as Terminated, and not as OOMKilled."},
        "exits": {"confirm": "kubectl logs --previous shows the last lines before the exit."},
        "memory": {"confirm": "kubectl top pod shows how close it is to the limit."},
        "oom": {"confirm": "kubectl describe pod shows its last state as OOMKilled."},
        "cpu": {"confirm": "kubectl top pod shows whether its CPU usage is pinned at the limit."},
    },
    options=(
        ClusterOption(
            "--kube",
            "kube",
            "[CONTEXT]",
            "Use a Kubernetes cluster (simulated with --sim).",
            is_value_optional=True,
        ),
        ClusterOption("--namespace", "namespace", "NS", "Kubernetes namespace (default: from the context)."),
        ClusterOption("--cluster", "cluster", "NAME", "Cluster name, if the namespace or project has several."),
    ),
    build_address=_build_address,
)


def build_platform() -> KubePlatform:
    """Create the platform, importing its implementation on first use."""
    return KubePlatform()
