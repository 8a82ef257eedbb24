"""Test which library experiments a review recommends for a diff, based on keywords in the changed lines."""

import re

import pytest

from console.experiments import library
from console.extras.advisor.checks.diff_file import PLAN_RULES, format_plan
from console.util.markdown import render


@pytest.mark.parametrize(
    ("file", "lines", "experiments"),
    [
        ("compose.yaml", "   image: tikv\n-  mem_limit: 4g\n+  mem_limit: 1g", ["infra-memory-pressure"]),
        ("compose.yaml", "   volumes:\n-    - one:/srv", ["data-no-loss-on-crash"]),
        ("compose.yaml", "-  tikv2:", ["domain-n-1"]),  # kills one store
        ("compose.yaml", "+  # more memory", []),
        ("README.md", "+more memory", []),
    ],
    ids=["memory limit", "volume removed", "store removed", "comments are ignored", "prose files are ignored"],
)
def test_the_changed_lines_choose_the_experiments(file, lines, experiments):
    plan = format_plan(f"--- a/{file}\n+++ b/{file}\n@@ -1 +1 @@\n{lines}\n")
    assert re.findall(r"experiment run ([\w-]+)", render(plan or t"")) == experiments


def test_every_planned_experiment_is_in_the_library():
    assert all(library.find_experiment(name) for _, _, name, _ in PLAN_RULES)
