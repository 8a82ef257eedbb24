"""Arguments that no ID or selector can match get one error, not a traceback."""

import pytest

from console.cli.main import run
from console.faults.target_selection import SelectorError, parse_region
from console.tikv.names import ALL_BUT_PATTERN, RANDOM_PATTERN, SHARE_PATTERN


@pytest.mark.parametrize("command", [["experiment", "report"], ["tickets", "show"]])
def test_argument_that_is_not_utf8(command: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert run([*command, "caf\udce9"]) in (1, 2)
    output = capsys.readouterr()
    assert len((output.out + output.err).splitlines()) == 1


@pytest.mark.parametrize(("digits", "is_valid"), [("12", True), ("9" * 5000, False)], ids=["usual", "huge"])
def test_selector_numbers_are_bounded(digits: str, is_valid: bool) -> None:
    selectors = {f"random:{digits}": RANDOM_PATTERN, f"random@{digits}": RANDOM_PATTERN}
    selectors |= {f"n-{digits}": ALL_BUT_PATTERN, f"{digits}%": SHARE_PATTERN}
    assert {bool(pattern.fullmatch(text)) for text, pattern in selectors.items()} == {is_valid}


def test_huge_region_id_is_refused() -> None:
    with pytest.raises(SelectorError, match="expected a region ID"):
        parse_region(f"stores-of-region:{'9' * 5000}")
