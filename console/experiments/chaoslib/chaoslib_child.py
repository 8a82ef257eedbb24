"""The subprocess that runs chaoslib for one experiment, controlled by `chaoslib_runner.py`.

It reads requests from stdin and writes responses to stdout, one JSON object per line, matched by ID. Requests run in
separate threads because activities may run in parallel. The process lasts for the whole run, so the experiment's
modules and controls keep their state between calls.
"""

import copy
import json
import os
import re
import sys
import threading
from collections.abc import Callable, Mapping
from typing import Any, TextIO

lazy from chaoslib.activity import execute_activity
lazy from chaoslib.caching import cache_activities, lookup_activity
lazy from chaoslib.configuration import load_configuration, load_dynamic_configuration
lazy from chaoslib.control import Control, cleanup_controls, initialize_controls
lazy from chaoslib.exceptions import ActivityFailed, InterruptExecution
lazy from chaoslib.hypothesis import run_steady_state_hypothesis
lazy from chaoslib.run import EventHandlerRegistry, initialize_run_journal
lazy from chaoslib.secret import load_secrets
lazy from chaoslib.types import Dry

from console.experiments.runtime_block import is_dry

from .chaoslib_checks import list_complaints
from .chaoslib_secrets import REDACTED_TEXT, ExperimentSecrets

OWN_PROBES_MODULE = "console.experiments.chaostoolkit.probes"
MAX_TEXT_LENGTH = 20_000  # Limit for each string in a response, in characters.
_ERROR_NAMES = re.compile(r"^(?:[\w.]*(?:Error|Exception|Failed)\w*: )+")
_SAMPLE_FIELDS = {
    "stores_up": "stores",
    "members_answering": "members",
    "coverage_percent": "coverage_percent",
    "throughput": "ops",
    "latency_ms": "latency_ms",
    "errors_percent": "errors_percent",
    "level": "level",
}


def given(value: Any = None) -> Any:
    """Return a value that the console has already measured. Raises ActivityFailed if it is None.

    Built-in hypothesis probes are replaced with calls to this function, so that they use the run's current sample.
    """
    if value is None:
        raise ActivityFailed("could not be measured")
    return value


class OpenedExperiment:
    """An experiment with its configuration, secrets and controls loaded."""

    def __init__(self, experiment: dict[str, Any], variables: Mapping[str, Any], dry: str) -> None:
        self.experiment = {k: v for k, v in experiment.items() if v is not None}
        declared_configuration = self.experiment.get("configuration") or {}
        loaded_configuration = load_configuration(
            copy.deepcopy(declared_configuration), dict(variables.get("configuration") or {})
        )
        self.secrets = load_secrets(
            self.experiment.get("secrets") or {}, loaded_configuration, dict(variables.get("secrets") or {}) or None
        )
        self.configuration = load_dynamic_configuration(loaded_configuration, self.secrets)
        self.missing_keys = sorted(set(loaded_configuration) - set(self.configuration))
        self.known_secrets = ExperimentSecrets(self.configuration, self.secrets, declared_configuration)
        self.dry = Dry.from_string(dry)
        self.journal = initialize_run_journal(self.experiment)
        self._events = EventHandlerRegistry()
        cache_activities(self.experiment)

    def start_controls(self) -> None:
        initialize_controls(self.experiment, self.configuration, self.secrets, event_registry=self._events)

    def clean_up_controls(self) -> None:
        cleanup_controls(self.experiment)

    def run_activity(self, activity: Mapping[str, Any], part: str) -> dict[str, Any]:
        """Run an activity with its controls."""
        resolved_activity = self._resolve_reference(activity)
        bare_activity = {k: v for k, v in resolved_activity.items() if k != "dry"}
        # The protocol handles pauses itself, so that it can end them early.
        dry_mode = self.dry.value if self.dry else ""
        dry = self.dry if is_dry(resolved_activity, dry_mode) else Dry.PAUSE
        run = execute_activity(
            self.experiment, bare_activity, self.configuration, self.secrets, dry, self._events, self.journal.get(part)
        )
        return self._build_result(run, resolved_activity)

    def evaluate_hypothesis(self, sample: Mapping[str, Any], phase: str) -> dict[str, Any]:
        """Check every probe against its tolerance. Built-in probes take their values from `sample`."""
        block = self.experiment["steady-state-hypothesis"]
        probes = [_answer_from_sample(p, sample) for p in block["probes"]]
        probe_experiment = {**self.experiment, "steady-state-hypothesis": {**block, "probes": probes}}
        state = run_steady_state_hypothesis(
            probe_experiment, self.configuration, self.secrets, dry=self.dry, event_registry=self._events
        )
        if phase == "during":
            self.journal["steady_states"]["during"].append(state)
        else:
            self.journal["steady_states"][phase or "before"] = state
        results = [
            self._build_result(run, self._resolve_reference(probe))
            for run, probe in zip(state["probes"], probes, strict=False)
        ]
        return {"steady_state_met": state["steady_state_met"], "probes": results}

    def apply_controls(self, level: str, scope: str, path: str, state: Any) -> dict[str, Any]:
        """Apply the `before` or `after` controls for one level."""
        context = self._resolve_reference(find_activity(self.experiment, path)) if path else self.experiment
        control = Control()
        if scope == "before":
            control.begin(level, self.experiment, context, self.configuration, self.secrets)
            return {}
        if level == "experiment":
            self.journal |= state or {}
        state_by_level = {
            "experiment": self.journal,
            "method": self.journal["run"],
            "rollback": self.journal["rollbacks"],
        }
        control.with_state(state_by_level.get(level, state))
        control.end(level, self.experiment, context, self.configuration, self.secrets)
        return {}

    def _resolve_reference(self, activity: Any) -> Any:
        ref = activity.get("ref") if isinstance(activity, Mapping) else None
        if not ref:
            return activity
        return lookup_activity(ref) or activity

    def _build_result(self, run: Mapping[str, Any], activity: Any) -> dict[str, Any]:
        traceback_lines = run.get("exception") or [""]
        result = {k: run.get(k) for k in ("status", "output", "tolerance_met")}
        result["said"] = _ERROR_NAMES.sub("", traceback_lines[-1].strip())
        if self.known_secrets.has_short_secret(activity):
            result["output"] = _redact_output(result["output"])
            if result["said"]:
                result["said"] = REDACTED_TEXT
        return result


def find_activity(experiment: Mapping[str, Any], path: str) -> Any:
    """Return the activity at a path such as `method/0` or `rollbacks/1`. Raises KeyError or IndexError."""
    part, _, n = path.partition("/")
    return experiment[part][int(n)]


def _redact_output(output: Any) -> Any:
    """Redact an output, but keep the exit code or HTTP status that shows whether the action succeeded."""
    if isinstance(output, Mapping) and isinstance(output.get("status"), int):
        redacted: dict[str, Any] = dict.fromkeys(output, REDACTED_TEXT)
        redacted["status"] = output["status"]
        return redacted
    return None if output is None else REDACTED_TEXT


def _answer_from_sample(probe: Any, sample: Mapping[str, Any]) -> Any:
    """Replace a built-in probe with one that returns its value from `sample`. Other probes are returned as is."""
    provider = probe.get("provider") if isinstance(probe, Mapping) else None
    if not isinstance(provider, Mapping):
        return probe
    is_built_in = provider.get("module") == OWN_PROBES_MODULE and provider.get("func") in _SAMPLE_FIELDS
    if not is_built_in:
        return probe
    value = sample.get(_SAMPLE_FIELDS[str(provider["func"])])
    call = {"type": "python", "module": f"{__package__}.chaoslib_child", "func": "given", "arguments": {"value": value}}
    return {**probe, "provider": call}


def _shorten_texts(value: Any) -> Any:
    """Recursively truncate every string in a value to `MAX_TEXT_LENGTH`."""
    if isinstance(value, str):
        return value[:MAX_TEXT_LENGTH]
    if isinstance(value, Mapping):
        return {str(k): _shorten_texts(v) for k, v in value.items()}
    if isinstance(value, (list, tuple)):
        return [_shorten_texts(item) for item in value]
    return value


# Request handling


class ToolkitServer:
    """Handles requests from the parent process for one experiment at a time."""

    def __init__(self, output: TextIO) -> None:
        self._output = output
        self._lock = threading.Lock()
        self._opened_experiment: OpenedExperiment | None = None

    def handle_question(self, question: Mapping[str, Any]) -> None:
        """Handle a request. `check`, `open` and `close` block later requests, and all others run in a new thread."""
        if question["op"] in ("check", "open", "close"):
            self._handle_request(question)
        else:
            threading.Thread(target=self._handle_request, args=(question,), daemon=True).start()

    def _handle_request(self, request: Mapping[str, Any]) -> None:
        operation: Callable[[Mapping[str, Any]], dict[str, Any]] = getattr(self, f"_{request['op']}")
        try:
            response = operation(request)
        except InterruptExecution as error:
            response = {"interrupted": str(error) or "a control interrupted the execution"}
        except BaseException as error:  # noqa: BLE001 - a response is needed even if an activity raises SystemExit
            response = {"error": _ERROR_NAMES.sub("", f"{error}") or type(error).__name__}
        line = json.dumps({"id": request["id"], **_shorten_texts(response)}, default=str)
        with self._lock:
            self._output.write(line + "\n")
            self._output.flush()

    # The operations. `_handle_request` looks each one up by the `op` field of the request.

    def _check(self, request: Mapping[str, Any]) -> dict[str, Any]:
        return {"complaints": list_complaints(request["experiment"], request["variables"])}

    def _open(self, request: Mapping[str, Any]) -> dict[str, Any]:
        experiment = OpenedExperiment(request["experiment"], request["variables"], request["dry"])
        self._opened_experiment = experiment
        experiment.start_controls()
        return {"secrets": experiment.known_secrets.values, "lost": experiment.missing_keys}

    def _activity(self, request: Mapping[str, Any]) -> dict[str, Any]:
        activity = request.get("activity") or find_activity(self._experiment.experiment, request["path"])
        part = "rollbacks" if str(request.get("path", "")).startswith("rollbacks") else "run"
        return self._experiment.run_activity(activity, part)

    def _hypothesis(self, request: Mapping[str, Any]) -> dict[str, Any]:
        return self._experiment.evaluate_hypothesis(request["sample"], request["when"])

    def _control(self, request: Mapping[str, Any]) -> dict[str, Any]:
        return self._experiment.apply_controls(request["level"], request["scope"], request["path"], request["state"])

    def _close(self, _: Mapping[str, Any]) -> dict[str, Any]:
        if self._opened_experiment is not None:
            self._opened_experiment.clean_up_controls()
        return {}

    @property
    def _experiment(self) -> OpenedExperiment:
        assert self._opened_experiment is not None, "the first question opens an experiment"
        return self._opened_experiment


def main() -> None:
    """Serve requests until stdin closes. Activities get an empty stdin, and their stdout is redirected to stderr."""
    sys.path.append(os.getcwd())  # Find local modules, but prefer installed ones.
    with os.fdopen(os.dup(0)) as requests, os.fdopen(os.dup(1), "w") as responses:
        null_fd = os.open(os.devnull, os.O_RDONLY)
        os.dup2(null_fd, 0)
        os.dup2(2, 1)
        server = ToolkitServer(responses)
        for line in requests:
            server.handle_question(json.loads(line))
    os._exit(0)  # Do not wait for threads that activities left running.


if __name__ == "__main__":
    # chaoslib imports this module by name to call `given`. Reuse the running copy instead of loading a second one.
    sys.modules[f"{__package__}.chaoslib_child"] = sys.modules["__main__"]
    main()
