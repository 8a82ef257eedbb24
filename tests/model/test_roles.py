"""Test the role table, and that the example row in docs/internals/extending.md is enough to add a role."""

import re
from pathlib import Path

import pytest

from console.model.component import SERVER_ROLES, Role
from console.tikv.command_line import find_program_role
from console.tikv.names import extract_service_name, guess_role
from tests.support.source_copy import ROOT, copy_source, run_tests_in


@pytest.mark.parametrize("role", SERVER_ROLES)
def test_role_is_detected_by_name_image_and_binary(role: Role) -> None:
    family = role.traits.family  # such as "tikv" or "pd"
    assert guess_role(extract_service_name(f"lab-{family}-1")) is role
    assert find_program_role(f"pingcap/{family}:v8", ()) is role
    assert {find_program_role("", (f"/bin/{program}",)) for program in role.traits.programs} == {role}


@pytest.mark.longest
def test_documented_example_role_works_end_to_end(tmp_path: Path) -> None:
    """An enum cannot grow at run time, so the row goes into a copy of the source, on which `invented_role.py` runs."""
    row = re.search(r"^CACHE = .*$", (ROOT / "docs/internals/extending.md").read_text(encoding="utf-8"), re.MULTILINE)
    assert row is not None
    table = copy_source(tmp_path) / "model/component.py"
    # Insert the documented CACHE role into the `Role` enum, before its LOAD member.
    table.write_text(table.read_text().replace("    LOAD = ", f"    {row[0]}\n    LOAD = "))
    run_tests_in(tmp_path, "tests/model/invented_role.py")  # fails unless those tests pass
