"""Chaos Toolkit controls that log each hook call to the file named by the DIARY environment variable."""

import os
from collections.abc import Mapping
from typing import Any

from chaoslib.exceptions import InterruptExecution

Context = Mapping[str, Any]


def write(line: str) -> None:
    """Append a line to the log file."""
    with open(os.environ["DIARY"], "a") as diary:
        diary.write(f"{line}\n")


def configure_control(experiment: Context, configuration: Context) -> None:
    write("configured")


def cleanup_control() -> None:
    write("cleaned up")


def before_experiment_control(context: Context, **_: Any) -> None:
    write(f"before {context['title']}")


def after_experiment_control(context: Context, state: Context, **_: Any) -> None:
    """Log the status from the experiment journal."""
    write(f"after {context['title']}: {state['status']}, {state['deviated']}")


def before_hypothesis_control(context: Context, **_: Any) -> None:
    write(f"before hypothesis {context['title']}")


def after_hypothesis_control(context: Context, state: Context, **_: Any) -> None:
    """Log whether the steady state was met."""
    write(f"after hypothesis: {state['steady_state_met']}")


def before_method_control(context: Context, **_: Any) -> None:
    write("before method")


def after_method_control(context: Context, state: list[Context], **_: Any) -> None:
    """Log the status of each activity."""
    write(f"after method: {[r['status'] for r in state]}")


def before_rollback_control(context: Context, **_: Any) -> None:
    write("before rollbacks")


def after_rollback_control(context: Context, state: list[Context], **_: Any) -> None:
    """Log the status of each rollback."""
    write(f"after rollbacks: {[r['status'] for r in state]}")


def before_activity_control(context: Context, interrupt: str = "", **_: Any) -> None:
    """Log the activity name, and interrupt the experiment if it matches `interrupt`."""
    write(f"before {context['name']}")
    if interrupt and context["name"] == interrupt:
        raise InterruptExecution("it has been enough")


def after_activity_control(context: Context, state: Context | None, **_: Any) -> None:
    """Log the activity status."""
    write(f"after {context['name']}: {state['status'] if state else 'nothing'}")
