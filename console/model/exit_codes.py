"""Command-line exit codes. They are listed in `--help`, and scripts may rely on them."""

from enum import IntEnum


class ExitCode(IntEnum):
    OK = 0  # success, or a confirmed hypothesis
    CHECK_FAILED = 1  # a check failed, a hypothesis was rejected, or the cluster is degraded
    USAGE = 2  # invalid argument, file or setting
    REFUSED = 3  # refused by a safety rule
    ROLLBACK = 4  # a revert ended PARTIAL or FAILED
    UNREACHABLE = 5  # a dependency is unreachable: the engine, PD or the model
    NOT_RUN = 6  # the experiment did not complete; its faults were reverted
    INTERRUPTED = 130
