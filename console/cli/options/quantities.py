"""Option types for numbers and durations."""

import math
from typing import Any

import click

from console.cli.output.help_text import describe_range
from console.util.quantity import parse_quantity


class Number(click.FloatRange):
    """A finite number within a range. `nan` is rejected explicitly because it passes range comparisons."""

    name = "number"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        number = super().convert(value, param, ctx)
        if not math.isfinite(number):
            self.fail(f"{value!r} is not a finite number.", param, ctx)
        return number

    def _describe_range(self) -> str:
        return describe_range(self.min, self.max)


class Seconds(Number):
    """A duration within a range, such as `30`, `30s` or `5m`."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Convert the duration to seconds, or fail with a usage error."""
        try:
            seconds = parse_quantity(value, "s") if isinstance(value, str) else value
        except ValueError as error:
            self.fail(f"{error}.", param, ctx)
        return super().convert(seconds, param, ctx)
