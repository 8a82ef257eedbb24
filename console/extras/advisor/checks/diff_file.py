"""Checks a unified diff for risky additions and missing tests, and suggests experiments that cover the change."""

import re
from collections.abc import Iterator
from string.templatelib import Template

from msgspec import Struct

from console.util.markdown import build_list, join_blocks
from console.util.safe_output import clean_line
from console.util.secrets import redact_secrets

from . import CRITICAL, NOTE, UNREAD, WARNING, Weakness
from .compose_file import check_port

CHECKED_POINTS = (
    "secrets, disabled checks, shell and eval calls, SQL injection, swallowed exceptions, missing timeouts, sleeps "
    "in tests, deleted tests, untested code"
)
MAX_ADDED_LINES = 400  # larger changes are hard to review
MAX_NAMED_FILES = 3  # files listed in the location of one issue
_FILE_LINE = re.compile(r"^\+\+\+ (?:b/)?(.+?)\s*$")
_HUNK_LINE = re.compile(r"^@@ -\d+(?:,\d+)? \+(\d+)")
_TEST_PATH = re.compile(r"(^|/)tests?/|test_[^/]*$|[^/]*_test\.[a-z]+$")
_PLAIN_ASSIGNMENT = re.compile(r"[\w.]+\s*[:=]\s*[A-Za-z_][A-Za-z_.]*(?:\([^'\"]*\))?(?=[\s,)\]}]|$)")
_CODE_PATH = re.compile(r"\.(py|go|rs|ts|js|java|sh)$")
_COMPOSE_PATH = re.compile(r"compose[^/]*\.ya?ml$")
_BINARY_LINE = re.compile(r"^Binary files .{1,500}? and (?:b/)?(.+) differ$", re.MULTILINE)
_SQL_START = r"\s*(select\b.{1,200}\bfrom|insert into|update \S+ set|delete from)\b"
# (severity, pattern in an added line, description, fix)
_LINE_PATTERNS: tuple[tuple[str, str, str, str], ...] = (
    (
        CRITICAL,
        r"verify\s*=\s*False|InsecureSkipVerify|--insecure\b|CERT_NONE",
        "certificate verification is disabled",
        "",
    ),
    (
        CRITICAL,
        r"shell\s*=\s*True|os\.system\(",
        "possible shell injection",
        "Pass an argument list.",
    ),
    (
        CRITICAL,
        r"(?<![\w.])(eval|exec)\(|pickle\.loads?\(|yaml\.load\((?!.*Safe)",
        "untrusted data may be executed",
        "Parse it.",
    ),
    (
        CRITICAL,
        rf"""(?i)\bf["']{_SQL_START}.{{0,300}}\{{|["']{_SQL_START}.{{0,300}}["']\s*(\+|%\s|\.format\()"""
        rf"""|Sprintf\("{_SQL_START}.{{0,300}}%[sv]""",
        "values are interpolated into an SQL statement",
        "Pass them as parameters.",
    ),
    (CRITICAL, r"privileged:\s*true|docker\.sock", "a container gets access to the host", ""),
    (
        WARNING,
        r"except\s*:|except (Base)?Exception\s*:\s*(pass)?$",
        "every exception is swallowed",
        "Catch a specific exception.",
    ),
    (WARNING, r"(requests\.(get|post|put)|urlopen)\((?!.*timeout)", "a request without a timeout can hang", ""),
    (WARNING, r"iptables\s+-F|rm -rf? /|docker (system|volume) prune", "may delete unrelated data", ""),
    (NOTE, r"\b(TODO|FIXME|XXX)\b", "unfinished work", ""),
    (NOTE, r"^\s*(print\(|console\.log\(|dbg!\()", "looks like forgotten debug output", ""),
)

# (pattern in a changed line or its parent key, subject, experiment, question that the experiment answers)
PLAN_RULES = (
    (r"\bimage\b", "an image", "domain-rolling-restart", "is the cluster available during a rolling restart"),
    (r"volumes|data.dir|sync.log|tmpfs", "data storage", "data-no-loss-on-crash", "do writes survive a crash"),
    (r"replicas|location.labels|\bzone\b|^\s*tikv-?\d+:\s*$", "redundancy", "domain-n-1",
     "is a store failure still tolerated"),
    (r"initial.cluster|election|\blease\b|^\s*pd-?\d+:\s*$", "an election", "infra-pd-leader-killed",
     "does another member take over in time"),
    (r"mem_limit|memory|block.cache", "memory", "infra-memory-pressure", "what happens when a store runs low"),
    (r"\bcpus?\b|cpu_|cpuset", "CPU", "infra-cpu-starvation", "does one starved store slow down all clients"),
    (r"capacity|reserve.space", "disk space", "infra-disk-full", "is a full disk detected in time"),
    (r"timeout|deadline|\bretr(?:y|ies)|backoff", "a timeout or retry", "infra-api-latency",
     "do clients tolerate a slow store"),
    (r"networks|\bports\b|advertise", "the network", "infra-db-connection-loss", "does a partitioned store recover"),
    (r"\bdns\b|extra_hosts|hostname", "name resolution", "infra-dns-failure", "does a store work without it"),
    (r"\brestart\b|healthcheck|depends_on", "a restart policy", "tier-storage", "does a failed store recover"),
    (r"schedule.limit|store.limit|scheduler", "scheduling", "domain-rebalance-timeout",
     "does rebalancing finish in time"),
    (r"threads|threadcount|concurrency|pool.size", "concurrency", "load-ramp", "how much load can the cluster handle"),
)  # fmt: skip
_PROSE_PATH = re.compile(r"\.(?:md|rst|txt)$")


class ChangedLine(Struct, frozen=True):
    file: str
    line: int  # line number in the new file
    text: str
    added: bool
    list_key: str = ""  # the parent key, if the line is a YAML list item


def is_diff(text: str) -> bool:
    return re.search(r"^(diff --git |--- .*\n\+\+\+ )", text, re.MULTILINE) is not None


def parse_changes(text: str) -> Iterator[ChangedLine]:
    """Yield the added and removed lines."""
    file = ""
    line_number = 0
    parent_key = ""
    for line in text.splitlines():
        is_list_item = line[1:].lstrip().startswith("- ")
        if not is_list_item:
            parent_key = line[1:].strip() if line.endswith(":") else ""
        list_key = parent_key if is_list_item else ""

        if (match := _FILE_LINE.match(line)) is not None:
            file = match[1]
        elif (hunk := _HUNK_LINE.match(line)) is not None:
            line_number = int(hunk[1])
        elif line.startswith("+"):
            yield ChangedLine(file, line_number, line[1:], added=True, list_key=list_key)
            line_number += 1
        elif line.startswith("-") and not line.startswith("---"):
            yield ChangedLine(file, line_number, line[1:], added=False, list_key=list_key)
        elif line.startswith(" "):
            line_number += 1


def find_weaknesses(text: str) -> list[Weakness]:
    """Return the issues in the added lines, followed by those in the change as a whole."""
    lines = list(parse_changes(text))
    weaknesses: list[Weakness] = []
    for line in lines:
        if line.added:
            weaknesses.extend(_check_line(line))
    return [*weaknesses, *_check_change(lines)]


def list_unread(text: str) -> list[Weakness]:
    """Return the parts of a diff that cannot be fully checked, such as Compose and binary files."""
    files = dict.fromkeys(c.file for c in parse_changes(text))
    reason = "only the added lines of this Compose file were checked"
    unread = [Weakness(UNREAD, f, reason, "Review the whole file too.") for f in files if _COMPOSE_PATH.search(f)]
    unread += [Weakness(UNREAD, name, "the file is binary") for name in _BINARY_LINE.findall(text)]
    if not unread and not files:
        return [Weakness(UNREAD, "the change", "no added or removed lines")]
    return unread


def _check_line(changed_line: ChangedLine) -> Iterator[Weakness]:
    location = f"{changed_line.file}:{changed_line.line}"
    if changed_line.list_key == "ports:" and _COMPOSE_PATH.search(changed_line.file):
        yield from check_port(location, changed_line.text.partition(" #")[0].strip("-\"' \t"))

    literal = _PLAIN_ASSIGNMENT.sub("", changed_line.text)  # `token=token` passes a variable, not a secret
    if redact_secrets(literal) != literal:
        yield Weakness(
            CRITICAL,
            location,
            "the change contains a secret",
            "Remove and rotate the exposed secret.",
        )

    for gravity, pattern, description, remedy in _LINE_PATTERNS:
        if re.search(pattern, changed_line.text):
            yield Weakness(gravity, location, description, remedy)

    if _TEST_PATH.search(changed_line.file) and re.search(r"\bsleep\(\s*[\d.]+", changed_line.text):
        yield Weakness(
            WARNING, location, "a fixed sleep makes the test flaky on a busy host", "Wait for the condition."
        )


def _check_change(lines: list[ChangedLine]) -> Iterator[Weakness]:
    files = {line.file for line in lines}
    test_files = {file for file in files if _TEST_PATH.search(file)}
    code_files = sorted(file for file in files - test_files if _CODE_PATH.search(file))
    if code_files and not test_files:
        yield Weakness(
            WARNING,
            ", ".join(code_files[:MAX_NAMED_FILES]),
            "code changed without test changes",
            "Add a test that fails without this change.",
        )

    added_lines = [line for line in lines if line.added]
    removed_lines = [line for line in lines if not line.added]
    lost_test_count = _count_tests(removed_lines) - _count_tests(added_lines)
    if lost_test_count > 0:
        yield Weakness(
            WARNING,
            ", ".join(sorted(test_files)[:MAX_NAMED_FILES]),
            f"{lost_test_count} fewer tests than before",
            "Explain why.",
        )

    if len(added_lines) > MAX_ADDED_LINES:
        yield Weakness(
            NOTE,
            f"{len(files)} files",
            f"{len(added_lines):,} lines added in one change",
            "Smaller changes are easier to review.",
        )


def _count_tests(lines: list[ChangedLine]) -> int:
    return sum(1 for line in lines if re.match(r"\s*(async )?def test_", line.text))


def format_plan(diff: str) -> Template | None:
    """Return the experiments to run as a Markdown checklist, or None if none apply."""
    lines = list(_list_changed_texts(diff))
    steps = []
    for pattern, subject, experiment, question in PLAN_RULES:
        for location, text in lines:
            if re.search(pattern, text, re.IGNORECASE):
                command = f"chaos-console experiment run {experiment}"
                steps.append(t"[ ] `{command}`: {question}? `{location}` changes {subject}.")
                break

    head = t"Run these on a lab before and after the change, and compare them with `chaos-console experiment compare`:"
    return join_blocks(head, build_list(steps)) if steps else None


def _list_changed_texts(diff: str) -> Iterator[tuple[str, str]]:
    """Yield the location and text of each changed line, skipping prose files and comments."""
    for changed_line in parse_changes(diff):
        if not _PROSE_PATH.search(changed_line.file) and not changed_line.text.lstrip().startswith(("#", "//")):
            name = clean_line(changed_line.file, 120)
            yield f"{name}:{changed_line.line}", f"{changed_line.list_key} {changed_line.text}"
