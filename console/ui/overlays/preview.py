"""The injection preview dialog, with the expected effect, safety check results and editable parameters."""

from collections.abc import Callable, Mapping

from textual import events
from textual.timer import Timer

from console.model.component import format_names
from console.model.fault import Fault, InjectionRequest, Param, Preview
from console.model.servers.domains import format_domain
from console.ui.messages import InjectRequested, Notice, PreviewRequested
from console.ui.styled_text import EMPTY_LINE, Line, join_parts, line, measure_width, pad, wrap_after
from console.ui.widgets.listing import Row
from console.util.finite_number import MAX_DIGITS
from console.util.private_text import hide_private

from .base import BORDER_ROWS, Overlay

LABEL_WIDTH = 14
DURATION_PARAM = Param("duration", default=300.0, low=1.0, high=600.0, unit="s", help="time until automatic revert")
PREVIEW_DELAY_S = 0.15  # Debounce, so that typing "120" requests one preview instead of three.
# The rows that are omitted, in this order, if the dialog is taller than the screen.
OPTIONAL_LABELS = ("expires", "current load", "mechanism", "symptoms")


def choose_step(param: Param) -> float:
    """Return a round step for a parameter: about a twentieth of its range, with one significant digit."""
    exact_step = (param.high - param.low) / 20
    if exact_step <= 0:
        return 1.0
    return float(f"{exact_step:.0e}")


def format_value(value: float) -> str:
    """Format a parameter value without trailing zeros."""
    return f"{value:.10g}"


class PreviewForm(Overlay):
    """Previews an injection. `enter` injects and `esc` returns to the picker."""

    columns = 84

    def __init__(
        self,
        fault: Fault,
        target: str,
        *,
        duration_s: float | None = None,
        params: Mapping[str, float] | None = None,
        build_previous: Callable[[], Overlay] | None = None,
    ) -> None:
        super().__init__()
        self.fault = fault
        self.target = target
        self.fields = (DURATION_PARAM, *fault.params)
        params = params or {}
        self.values = {param.name: params.get(param.name, param.default) for param in fault.params}
        self.values[DURATION_PARAM.name] = duration_s or fault.default_duration_s
        self._is_duration_chosen = bool(duration_s)  # If False, use the default, which depends on the target.
        self.preview: Preview | None = None
        self.injecting = False  # The injection was requested and awaits the safety checks.
        self._earlier_ids: set[str] = set()  # IDs of injections that existed before the request.
        self.refusal = ""
        self._is_accepted = False  # `enter` was pressed before the preview arrived.
        self._is_limit_exceeded = False  # The user allowed this fault to exceed the limit.
        self._alongside: tuple[str, ...] = ()  # The faulted components that were shown at that time.
        self._typed_digits = ""
        self._build_previous = build_previous
        self._preview_timer: Timer | None = None

    # Called by the app

    def set_up(self) -> None:
        self.request_preview()

    def request_preview(self) -> None:
        self.post_message(PreviewRequested(self.build_request()))

    def build_request(self) -> InjectionRequest:
        params = {k: v for k, v in self.values.items() if k != DURATION_PARAM.name}
        duration_s = self.values[DURATION_PARAM.name] if self._is_duration_chosen else None
        return InjectionRequest(
            self.fault.kind,
            self.target,
            params,
            duration_s,
            exceed_limit=self._is_limit_exceeded,
            alongside=self._alongside,
        )

    def show_preview(self, preview: Preview) -> None:
        """Show the preview, and inject if `enter` was already pressed."""
        self.preview = preview
        if not self._is_duration_chosen and preview.expires_s:
            self.values[DURATION_PARAM.name] = preview.expires_s
        self.refresh_content()
        if self._is_accepted:
            self._is_accepted = False
            self.call_next(self.accept_if_open)

    def show_refusal(self, reason: str) -> None:
        self.injecting = False
        self.refusal = reason
        self.refresh_content()

    def watch_view(self) -> None:
        """Close as soon as the injection is accepted, so that the dialog does not hide its effects."""
        if self.injecting and any(injection.id not in self._earlier_ids for injection in self.view.injections):
            self.close()
        else:
            super().watch_view()

    # Drawing

    def get_title(self) -> str:
        return f"{self.fault.kind} on {self.target}"

    def build_rows(self, columns: int) -> list[Row]:
        title_rows = self._build_text_rows("fault", self.fault.title, columns, "strong")
        form_rows = self._build_form_rows(columns)
        room = self.max_height - BORDER_ROWS - len(title_rows) - len(form_rows)
        return [*title_rows, *self._build_preview_rows(columns, room), *form_rows]

    def _build_form_rows(self, columns: int) -> list[Row]:
        rows = [Row(EMPTY_LINE)]
        for param in self.fields:
            rows.append(Row(self._build_field(param, columns), f"p:{param.name}"))
        problem = self.problem
        if self._needs_confirmation:
            rows += [Row(EMPTY_LINE), *self._build_text_rows("▲ confirm", problem, columns, "warn", "warn")]
        elif problem:
            rows += [Row(EMPTY_LINE), *self._build_text_rows("✖ refused", problem, columns, "bad", "bad")]
        elif self.injecting:
            rows += [Row(EMPTY_LINE), Row(line(("injecting…", "act")))]
        return rows

    @property
    def problem(self) -> str:
        """The reason the injection is not allowed, or an empty string."""
        for param in self.fields:
            problem = param.check(self.values[param.name])
            if problem:
                return problem
        if self.preview is not None and self._needs_confirmation:
            return self._describe_confirmation(self.preview)
        if self.preview is not None and self.preview.refusal is not None:
            return (self.preview.refusal_if_confirmed or self.preview.refusal).reason
        return self.refusal

    def _describe_confirmation(self, preview: Preview) -> str:
        count = len(preview.targets) + len(preview.faulted)
        active = f"with {format_names(preview.faulted)} already faulted, " if preview.faulted else ""
        excess = f"{count} targets exceed safety.limit ({self.view.limit})"
        return f"{active}{excess}; press o to allow that for this fault only"

    @property
    def _needs_confirmation(self) -> bool:
        return self.preview is not None and self.preview.needs_confirmation

    def _build_preview_rows(self, columns: int, room: int) -> list[Row]:
        preview = self.preview
        if preview is None:
            return [Row(line(("running safety checks…", "dim")))]
        targets = self._describe_targets(preview)
        limit = "exceeded for this fault; recorded in the audit log" if self._is_limit_exceeded else ""
        offer = f"o sets {preview.effect.offer_text} for an effect" if preview.effect.offer_text else ""
        effect_style = "t" if preview.effect.has_impact else "warn"
        expiry = f"automatically after {format_value(preview.expires_s)}s"
        sections = (
            ("targets", targets, "t"),
            ("not included", preview.describe_omissions(), "warn"),
            ("limit", limit, "warn"),
            ("mechanism", preview.mechanism, "t"),
            ("symptoms", preview.signature, "t"),
            ("clients", preview.client_impact, "t"),
            ("current load", preview.current_load, "t"),
            ("effect", preview.effect.text, effect_style),
            ("", offer, "act"),
            ("quorum", preview.quorum, "warn"),
            ("reverted by", preview.undo, "t"),
            ("expires", expiry, "dim"),
        )
        rows_by_label = {label: self._build_text_rows(label, text, columns, style) for label, text, style in sections}
        for label in OPTIONAL_LABELS:
            if sum(map(len, rows_by_label.values())) > room:
                del rows_by_label[label]
        return [row for rows in rows_by_label.values() for row in rows]

    def _describe_targets(self, preview: Preview) -> str:
        if preview.domain:
            services = ", ".join(target.service for target in preview.targets)
            return f"{format_domain(preview.domain)}: {services}"
        names = []
        for target in preview.targets:
            if target.container_name == target.service:
                names.append(target.service)
            else:
                names.append(f"{target.service} ({target.container_name})")
        return ", ".join(names) or self.target

    def _build_text_rows(
        self, label: str, text: str, columns: int, style: str = "t", label_style: str = "head"
    ) -> list[Row]:
        """Return a label and its wrapped text, or no rows if the text is empty."""
        if not text:
            return []
        shown_text = hide_private(text) if self.view.is_presented else text
        head = pad(line((label, label_style)), LABEL_WIDTH + 1)
        return [Row(each) for each in wrap_after(head, shown_text, columns - LABEL_WIDTH - 1, style)]

    def _build_field(self, param: Param, columns: int) -> Line:
        is_typing = self._current_field is param and self._typed_digits
        value = f"{self._typed_digits}_" if is_typing else format_value(self.values[param.name])
        limits = f"{format_value(param.low)} to {format_value(param.high)}"
        name = pad(line((param.name, "head")), LABEL_WIDTH + 1)
        head = line(*name, (f" {value} ", "field"), f" {param.unit}")
        description = line((param.help, "dim"))
        with_range = line(*head, "  ", (limits, "dim"), "  ", *description)
        if measure_width(with_range) <= columns:
            return with_range
        # The range is the first to go, because the error for an out-of-range value states it.
        if measure_width(line(*head, "  ", *description)) <= columns:
            return line(*head, "  ", *description)
        return join_parts([head, line((limits, "dim"))], columns, ("  ", "t"))

    def build_footer(self) -> Line:
        parts = []
        if not self.problem:
            parts.append(line(("enter", "key"), (" inject", "dim")))
        if self._needs_confirmation:
            parts.append(line(("o", "key"), (" exceed limit", "dim")))
        parts += [
            line(("←/→", "key"), (" change", "dim")),
            line(("0-9", "key"), (" type", "dim")),
            line(("esc", "key"), (" back", "dim")),
        ]
        return join_parts(parts, 60)

    # Editing values

    @property
    def _current_field(self) -> Param | None:
        if not self.is_mounted:
            return None
        for param in self.fields:
            if self.sheet.cursor == f"p:{param.name}":
                return param
        return None

    def set_value(self, name: str, value: float) -> None:
        """Set a field, and request a new preview when typing pauses."""
        self.values[name] = value
        self._is_accepted = False
        if name == DURATION_PARAM.name:
            self._is_duration_chosen = True
        self.refusal = ""
        self.refresh_content()
        if self._preview_timer is not None:
            self._preview_timer.stop()
        self._preview_timer = self.set_timer(PREVIEW_DELAY_S, self.request_preview)

    def _step_value(self, direction: int) -> None:
        param = self._current_field
        if param is not None:
            self._typed_digits = ""
            value = self.values[param.name] + direction * choose_step(param)
            self.set_value(param.name, round(max(param.low, min(param.high, value)), 6))

    def action_offer(self) -> None:
        """Handle `o`: allow the fault to exceed the target limit if it needs that, or else use the suggested values."""
        self._typed_digits = ""
        if self.preview is not None and self._needs_confirmation:
            self._is_limit_exceeded = True
            self._alongside = self.preview.faulted
            self.preview = None
            self.refresh_content()
            self.request_preview()
        elif self.preview is not None:
            for name, value in self.preview.effect.offer.items():
                self.set_value(name, value)

    def action_less(self) -> None:
        self._step_value(-1)

    def action_more(self) -> None:
        self._step_value(1)

    def on_key(self, event: events.Key) -> None:
        """Edit the selected numeric field."""
        param = self._current_field
        if param is None:
            return
        typed = self._typed_digits
        character = event.character
        if character == "-" and param.low < 0:
            typed = typed.removeprefix("-") if "-" in typed else f"-{typed}"
        elif character is not None and character in "0123456789." and len(typed) < MAX_DIGITS:
            is_second_point = character == "." and "." in typed
            if not is_second_point:
                typed += character
        elif event.key == "backspace":
            typed = typed[:-1]
        else:
            return

        self._typed_digits = typed
        event.stop()
        has_digits = bool(typed.strip("-."))
        self.set_value(param.name, float(typed) if has_digits else param.low)

    def on_listing_moved(self) -> None:
        self._typed_digits = ""

    # Accepting and canceling

    async def accept(self) -> None:
        if self.injecting:
            return
        if self.problem:
            self.post_message(Notice(self.problem, "warn"))
            self.refusal = ""
            self.request_preview()  # The refusal may no longer apply.
        elif self.preview is None:
            self._is_accepted = True
            self.post_message(Notice("injecting once safety checks pass; esc cancels", "info"))
        else:
            self.injecting = True
            self._earlier_ids = {injection.id for injection in self.view.injections}
            self.refresh_content()
            self.post_message(InjectRequested(self.build_request()))

    async def cancel(self) -> None:
        """Return to the previous dialog, or close if there is none."""
        self._is_accepted = False
        if self._build_previous is not None:
            await self.host.open_overlay(self._build_previous())
        else:
            self.close()
