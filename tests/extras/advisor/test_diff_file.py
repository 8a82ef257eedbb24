"""Test the review rules on individual diff lines."""

import pytest

from console.extras.advisor.checks.diff_file import find_weaknesses


@pytest.mark.parametrize(
    ("line", "is_found"),
    [
        ('db.execute(f"SELECT * FROM users WHERE name = {name}")', True),
        ('query = "DELETE FROM users WHERE id = " + id', True),
        ('fmt.Sprintf("UPDATE users SET name = %s", name)', True),
        ('db.execute("SELECT * FROM users WHERE name = %s", (name,))', False),
        ('label = f"Select a store: {names}"', False),
    ],
    ids=["f-string", "concatenation", "Sprintf", "bound parameter", "not SQL"],
)
def test_sql_built_from_values_is_a_weakness(line, is_found):
    diff = f"--- a/app.py\n+++ b/app.py\n@@ -0,0 +1 @@\n+{line}\n"
    assert ("SQL" in repr(find_weaknesses(diff))) is is_found
