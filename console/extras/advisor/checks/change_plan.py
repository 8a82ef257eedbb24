"""Plans the test of a change: the experiments of the library that try what its changed lines touch."""

from __future__ import annotations

import re
from collections.abc import Iterator

from console.model.text import clean_line

from .diff_file import parse_changes

# Pattern of a changed line or of the key above it, the subject, the experiment, and the question that this answers.
PLAN_RULES = (
    (r"\bimage\b", "an image", "domain-rolling-restart", "are clients served while the stores restart in turn"),
    (r"volumes|data.dir|sync.log|tmpfs", "data storage", "data-no-loss-on-crash", "do writes survive a crash"),
    (r"replicas|location.labels|\bzone\b|^\s*tikv-?\d+:\s*$", "redundancy", "domain-n-1", "may a store still be lost"),
    (r"initial.cluster|election|\blease\b|^\s*pd-?\d+:\s*$", "an election", "infra-pd-leader-killed",
     "does another member take over in time"),
    (r"mem_limit|memory|block.cache", "memory", "infra-memory-pressure", "what happens when a store has too little"),
    (r"\bcpus?\b|cpu_|cpuset", "CPU", "infra-cpu-starvation", "does one starved store slow down all clients"),
    (r"capacity|reserve.space", "disk space", "infra-disk-full", "is a full store noticed in time"),
    (r"timeout|deadline|\bretr(?:y|ies)|backoff", "a timeout or retry", "infra-api-latency",
     "do clients bear a slow store"),
    (r"networks|\bports\b|advertise", "the network", "infra-db-connection-loss", "does a cut-off store come back"),
    (r"\bdns\b|extra_hosts|hostname", "name resolution", "infra-dns-failure", "does a store work without it"),
    (r"\brestart\b|healthcheck|depends_on", "a restart rule", "tier-storage", "does a failed store recover"),
    (r"schedule.limit|store.limit|scheduler", "scheduling", "domain-rebalance-timeout", "does rebalancing end in time"),
    (r"threads|threadcount|concurrency|pool.size", "concurrency", "load-ramp", "how much load does the cluster take"),
)  # fmt: skip
_PROSE_PATH = re.compile(r"\.(?:md|rst|txt)$")


def format_plan(diff: str) -> str:
    """Return the experiments to run as a Markdown checklist, or an empty text if the change calls for none."""
    lines, steps = list(_list_changed_texts(diff)), []
    for pattern, subject, experiment, question in PLAN_RULES:
        if where := next((where for where, text in lines if re.search(pattern, text, re.IGNORECASE)), ""):
            steps.append(f"- [ ] `chaos-console experiment run {experiment}`: {question}? `{where}` changes {subject}.")
    head = "Run these on a lab before and after the change, and compare them with `chaos-console experiment compare`:"
    return "\n".join([head, "", *steps]) if steps else ""


def _list_changed_texts(diff: str) -> Iterator[tuple[str, str]]:
    for changed in parse_changes(diff):
        if not _PROSE_PATH.search(changed.file) and not changed.text.lstrip().startswith(("#", "//")):
            name = clean_line(changed.file, 120).replace("`", "")
            yield f"{name}:{changed.line}", f"{changed.list_key} {changed.text}"
