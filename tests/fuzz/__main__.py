"""Fuzzes each target in turn until the time limit: `make fuzz MINUTES=10 SEED=1`.

Failing inputs are minimized, printed and added to `corpus/`, which the test suite replays.
"""

import argparse
import json
import sys
import time
from collections import Counter
from typing import Any

from hypothesis import HealthCheck, Phase, given, seed, settings

from .targets import CORPUS_FOLDER, TARGETS

ROUND_INPUTS = 2000  # maximum inputs per target per round
ROUND_S = {"flight": 30.0, "record": 10.0}  # other targets get 4s
MAX_DEFECTS = 3  # per target; further failures would mostly be duplicates


class TargetFuzzer:
    """Fuzzes one target and counts the inputs tried and defects found."""

    def __init__(self, name: str) -> None:
        self.name, self.target = name, TARGETS[name]
        self.inputs = self.target.inputs()
        self.tried = 0
        self.said: Counter[str] = Counter()

    def run_round(self, number: int) -> None:
        """Run one round of generated inputs, using `number` as the seed."""
        last: list[Any] = [None]
        until = time.monotonic() + ROUND_S.get(self.name, 4.0)

        @seed(number)
        @settings(
            max_examples=ROUND_INPUTS, deadline=None, database=None, suppress_health_check=list(HealthCheck),
            phases=(Phase.generate, Phase.shrink), print_blob=False, report_multiple_bugs=False,
        )  # fmt: skip
        @given(self.inputs)
        def try_input(given_: Any) -> None:
            if time.monotonic() > until and last[0] is None:
                return
            self.tried += 1
            try:
                self.target.run(given_)
            except Exception:
                last[0] = given_
                raise

        try:
            try_input()
        except Exception as error:  # noqa: BLE001 - any exception is a defect
            self._report_defect(self._minimize(last[0]), error)

    def _minimize(self, given_: Any) -> Any:
        """Return the smallest input that still fails."""
        for other in self.target.smaller(given_) if self.target.smaller else ():
            try:
                self.target.run(other)
            except Exception:  # noqa: BLE001 - the smaller input fails too
                return self._minimize(other)
        return given_

    def _report_defect(self, given_: Any, error: Exception) -> None:
        where = error.__traceback__
        while where is not None and where.tb_next is not None:
            where = where.tb_next
        place = f"{where.tb_frame.f_code.co_filename}:{where.tb_lineno}" if where else ""
        said = f"{type(error).__name__}: {str(error)[:300]} at {place}"
        self.said[place] += 1
        print(f"\n{self.name}: {said}\n  {json.dumps(given_)[:1000]}", flush=True)
        if self.said[place] == 1:
            with (CORPUS_FOLDER / f"{self.name}.jsonl").open("a", encoding="utf-8") as file:
                file.write(json.dumps(given_) + "\n")


def main() -> int:
    """Fuzz until the time limit, and return 1 if a defect was found."""
    options = argparse.ArgumentParser(prog="make fuzz")
    options.add_argument("--minutes", type=float, default=10.0)
    options.add_argument("--seed", type=int, default=1)
    options.add_argument("--only", default="", help="targets, comma separated")
    asked = options.parse_args()
    lookers = [TargetFuzzer(name) for name in TARGETS if not asked.only or name in asked.only.split(",")]
    until, number = time.monotonic() + asked.minutes * 60, asked.seed * 1_000_000
    while time.monotonic() < until and any(x.said.total() < MAX_DEFECTS for x in lookers):
        number += 1
        for looker in lookers:
            if looker.said.total() < MAX_DEFECTS and time.monotonic() < until:
                looker.run_round(number)
    for looker in lookers:
        print(f"{looker.name:<12}{looker.tried:>10,} inputs{looker.said.total():>4} defects")
    print(f"{'all':<12}{sum(x.tried for x in lookers):>10,} inputs")
    return int(any(x.said for x in lookers))


if __name__ == "__main__":
    sys.exit(main())
