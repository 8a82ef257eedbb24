"""Test which line of Compose's output is reported as the cause of its failure."""

import pytest

from console.platforms.docker.engine.compose import _describe_cause

RUNC_ERROR = (
    "failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process:"
    " error during container init: error setting rlimit type 7: operation not permitted: unknown"
)
LIMIT_ERROR = "error setting rlimit type 7: operation not permitted: unknown"
LIMIT_ADVICE = "; the open file limit may be too high for the engine: NOFILE=<its hard limit> chaos-console up"
STORES = ("tikv0", "tikv1")
# The same error appears twice per service. Only its innermost cause is of interest.
OLD_OUTPUT = [  # docker-compose 1.29
    "Creating network lab_lab",
    *(f"Creating lab_{s}_1 ... error" for s in STORES),
    *(f"ERROR: for lab_{s}_1  Cannot start service {s}: {RUNC_ERROR}" for s in STORES),
    *(f"ERROR: for {s}  Cannot start service {s}: {RUNC_ERROR}" for s in STORES),
    "Encountered errors while bringing up the project.",
]
NEW_OUTPUT = [
    "Container lab-tikv0-1  Starting",
    f"Error response from daemon: failed to create task for container: {RUNC_ERROR}",
]


@pytest.mark.parametrize(
    ("tail", "cause"),
    [
        pytest.param(OLD_OUTPUT, f"tikv0, tikv1: {LIMIT_ERROR}{LIMIT_ADVICE}", id="Compose v1"),
        pytest.param(NEW_OUTPUT, f"{LIMIT_ERROR}{LIMIT_ADVICE}", id="Compose v2"),
        pytest.param([], "no output", id="no output"),
    ],
)
def test_compose_failure_cause_is_reported_once(tail: list[str], cause: str) -> None:
    assert _describe_cause(tail) == cause


@pytest.mark.parametrize(
    "tail",
    [
        pytest.param(['nofile to appropriate type: "x" is not a valid integer: invalid'], id="invalid setting"),
        pytest.param(
            ["Pulling tikv0 (no.such/image:9)...", "dial tcp: lookup no.such: no such host"], id="failed pull"
        ),
        pytest.param(["nothing that tells", "the last word"], id="no error text"),
    ],
)
def test_other_failures_report_the_last_line_unchanged(tail: list[str]) -> None:
    assert _describe_cause(tail) == tail[-1]
