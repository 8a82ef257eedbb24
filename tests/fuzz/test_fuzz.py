"""Test that external input yields a value or a one-line error.

Runs a small deterministic sample and the regression corpus. `make fuzz` runs many more inputs.

A target feeds one input to a parser or its consumers. It raises only on a defect, so the tests need no assertions.
"""

import json
from typing import Any

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from .targets import CORPUS_FOLDER, TARGETS

EXAMPLE_COUNTS = {"flight": 6, "record": 20, "experiment": 10, "campaign": 6}  # by target
DEFAULT_EXAMPLE_COUNT = 60


def read_corpus() -> list[Any]:
    """Return every saved input with its target."""
    return [
        pytest.param(path.stem, json.loads(line), id=f"{path.stem}-{n}")
        for path in sorted(CORPUS_FOLDER.glob("*.jsonl"))
        for n, line in enumerate(path.read_text(encoding="utf-8").splitlines())
    ]


@pytest.mark.parametrize(("target", "saved_input"), read_corpus())
def test_earlier_fuzz_findings_pass(target: str, saved_input: Any) -> None:
    TARGETS[target].run(saved_input)


@pytest.mark.thorough
@pytest.mark.parametrize("target", TARGETS)
def test_short_fuzz_run_finds_no_failure(target: str) -> None:
    inputs, run = TARGETS[target].inputs(), TARGETS[target].run
    example_count = EXAMPLE_COUNTS.get(target, DEFAULT_EXAMPLE_COUNT)

    @settings(max_examples=example_count, derandomize=True, database=None, phases=(Phase.generate,))
    @given(st.data())
    def run_examples(data: st.DataObject) -> None:
        run(data.draw(inputs))

    run_examples()
