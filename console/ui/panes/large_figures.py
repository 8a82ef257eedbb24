"""Draws durations in large digits with their captions. A caption is shortened by rewording, and never cut."""

import math
from string import ascii_lowercase
from typing import NamedTuple

from console.model.impact_periods import ImpactPeriod
from console.monitor.impact.headline import Headline
from console.ui.styled_text import Line, Span, clean_text, line, measure_width, pad
from console.ui.widgets.large_digits import draw_large_digits
from console.util.formatting import format_outage

UNKNOWN_FIGURE = "--"
_UPPER_BOUND = "at most"
WORST_APP = "worst app"  # Replaces a name that does not fit.


class Figure(NamedTuple):
    """A duration to draw in large digits."""

    digits: str  # A number, or `UNKNOWN_FIGURE`.
    caption: str
    style: str
    unit_name: str = "s"
    bound: str = ""  # Such as `or more`.
    selection: str = ""  # Which of several periods it is, such as `longest`.
    brief_caption: str = ""

    @property
    def unit(self) -> Span:
        return ("" if self.digits == UNKNOWN_FIGURE else f" {self.unit_name}", self.style)

    @property
    def caption_style(self) -> str:
        return "dim" if self.style == "dim" else "t"

    def shorten(self) -> Figure:
        return self._replace(caption=self.brief_caption or self.caption)

    def describe(self, columns: float = math.inf) -> Line:
        """Return text such as `orders down 40s (longest)`, with the brief caption if that exceeds `columns`."""
        length = " ".join(
            filter(None, (self.digits + self.unit_name, self.bound, self.selection and f"({self.selection})"))
        )
        full = line((f"{self.caption} {length}", self.style))
        return full if measure_width(full) <= columns else line((f"{self.shorten().caption} {length}", self.style))


def build_duration_figure(seconds: float, caption: str, style: str) -> Figure:
    """Return a figure of at most three digits, rounded like the same duration in a sentence."""
    text = format_outage(seconds)
    digits = text.rstrip(ascii_lowercase)
    return Figure(digits, caption, style, text.removeprefix(digits))


def build_headline_figure(headline: Headline, style: str) -> Figure:
    period = headline.period
    bound = _name_bound(period)
    seconds = math.ceil(period.seconds) if bound == _UPPER_BOUND else period.seconds
    return build_duration_figure(seconds, clean_text(headline.caption), style)._replace(
        bound=bound,
        selection="longest" if headline.repeats > 1 else "",
        brief_caption=f"{WORST_APP} {headline.effect}" if headline.is_app else "",
    )


def _name_bound(period: ImpactPeriod) -> str:
    if period.is_lower_bound:
        return "or more"
    return _UPPER_BOUND if period.unmeasured and not period.is_ongoing else ""


def draw_tall_figure(figure: Figure, width: int) -> list[Line]:
    """Draw large digits with the caption below them, padded to `width`."""
    top, middle, bottom = draw_large_digits(figure.digits, figure.style)
    if not fits_below(figure, width):
        figure = figure.shorten()
    lines = [
        line(*top, _build_remark(figure.bound)),
        line(*middle, figure.unit),
        line(*bottom, _build_remark(figure.selection)),
        line((figure.caption, figure.caption_style)),
    ]
    return [pad(each, width) for each in lines]


def fits_below(figure: Figure, width: int) -> bool:
    return measure_width(line(figure.caption)) < width


def _build_remark(text: str) -> Span:
    return (text and f" {text}", "t")


def _draw_short_figure(figure: Figure, width: int) -> list[Line]:
    """Draw large digits with the caption beside them. If that exceeds `width`, its last word gets its own line."""
    top, middle, bottom = draw_large_digits(figure.digits, figure.style)
    first_words = figure.caption
    last_word = ""
    if measure_width(line(*middle, f" {figure.caption}")) > width and " " in figure.caption:
        first_words, _, last_word = figure.caption.rpartition(" ")
    return [
        line(*top, figure.unit, _build_remark(", ".join(filter(None, (figure.bound, figure.selection))))),
        line(*middle, (f" {first_words}", figure.caption_style)),
        line(*bottom, (f" {last_word}", figure.caption_style)),
    ]


def draw_short_figures(left: Figure, right: Figure, columns: int) -> list[Line]:
    """Draw two figures in the height of their digits. If even brief captions do not fit, use plain text instead."""
    left_lines = _draw_short_figure(left, columns // 2 - 1)
    min_left_width = max(map(measure_width, left_lines)) + 1
    for figure in (right, right.shorten()):
        right_lines = _draw_short_figure(figure, min(columns // 2, columns - min_left_width))
        max_left_width = columns - max(map(measure_width, right_lines))
        if min_left_width <= max_left_width:
            left_width = max(min_left_width, min(columns // 2, max_left_width))
            return [(*pad(first, left_width), *second) for first, second in zip(left_lines, right_lines, strict=True)]
    return [line((left.digits, left.style), left.unit, f" {left.caption}"), right.describe(columns)]
