"""Dialogs for choosing a fault type for a target, or a target for a fault type."""

import string
from itertools import groupby

from textual import events

from console.model.component import (
    PLAIN_ROLES,
    Role,
    natural_sort_key,
)
from console.model.fault import Fault
from console.model.servers.domains import Domain, DomainType
from console.model.servers.locations import list_domains
from console.model.view import FaultEntry, View
from console.tikv.names import ROLES_BY_SELECTOR, WHOLE_PD, find_role
from console.ui.messages import Notice
from console.ui.panes.faults import build_entry_line
from console.ui.styled_text import EMPTY_LINE, Line, fit_words, line
from console.ui.widgets.listing import Row

from .base import Overlay
lazy from .preview import PreviewForm

PICKER_KEYS = line(
    *(("type", "key"), (" to filter", "dim"), (" · ", "faint")),
    *(("enter", "key"), (" preview", "dim"), (" · ", "faint"), ("esc", "key"), (" back", "dim")),
)
TARGET_WIDTH = 26
NAME_CHARACTERS = string.ascii_lowercase + string.digits + "-_.:"


def find_target_roles(view: View, target: str) -> tuple[Role, ...]:
    """Return the roles that a selector matches, or the role of a named component."""
    if roles := ROLES_BY_SELECTOR.get(target):
        return roles
    if target.partition(":")[0] in tuple(DomainType):
        for domain in list_domains(view.cluster):
            if domain.selector == target:
                return tuple({find_role(view.cluster, name) for name in domain.servers})
    role = find_role(view.cluster, target)
    return () if role is Role.OTHER else (role,)


def can_inject(view: View, fault: Fault, target: str) -> bool:
    """Return whether a fault type supports the target's role."""
    return any(role in fault.targets for role in find_target_roles(view, target))


def list_targets(view: View, fault: Fault | None = None) -> list[str]:
    """Return the components, selectors, hosts and zones that `fault` can target, or all of them if `fault` is None."""
    instances = view.cluster.instances
    services = {*view.cluster.stores, *view.cluster.members}
    services |= {name for name, instance in instances.items() if instance.role is not Role.OTHER}
    absent_roles = set(PLAIN_ROLES) - {instance.role for instance in instances.values()}
    selectors = [name for name, roles in ROLES_BY_SELECTOR.items() if not absent_roles.issuperset(roles)]

    targets = [*sorted(services, key=natural_sort_key), *selectors]
    if fault is not None:
        targets = [name for name in targets if can_inject(view, fault, name)]
        if fault.targets == (Role.PD,) and WHOLE_PD not in services:
            targets.insert(0, WHOLE_PD)
    targets += [domain.selector for domain in list_domains(view.cluster) if _has_target(view, domain, fault)]
    return targets


def _has_target(view: View, domain: Domain, fault: Fault | None) -> bool:
    return fault is None or any(find_role(view.cluster, name) in fault.targets for name in domain.servers)


def _choose_heading(fault: Fault, roles: set[Role]) -> str:
    return "for other targets" if roles.isdisjoint(fault.targets) else fault.family


class Picker(Overlay):
    """A list that filters as you type. Letters always go to the filter, so only the arrow keys move the cursor."""

    def __init__(self) -> None:
        super().__init__()
        self.typed = ""

    @property
    def only_navigates(self) -> bool:
        return True

    def get_prompt(self) -> str:
        """Return the prompt shown in the dialog title."""
        return ""

    def get_title(self) -> str:
        return f"{self.get_prompt()}  /{self.typed}" if self.typed else self.get_prompt()

    def build_footer(self) -> Line:
        return PICKER_KEYS

    def on_key(self, event: events.Key) -> None:
        """Update the filter on a typed character or backspace."""
        typed_text = (event.character or "").lower()
        if event.key == "backspace" and self.typed:
            self.typed = self.typed[:-1]
        elif typed_text and typed_text in NAME_CHARACTERS:
            self.typed += typed_text
        else:
            return
        event.stop()
        self.refresh_content()
        self.sheet.select_row(self._find_best_match())

    def _find_best_match(self) -> str:
        """Return the first name that starts with the filter, or else the first name that is listed."""
        names = [row.key for row in self.build_rows(self.columns) if row.key]
        for name in names:
            if name.startswith(self.typed):
                return name
        return names[0] if names else ""

    async def cancel(self) -> None:
        """Clear the filter, or close the dialog if there is no filter."""
        if self.typed:
            self.typed = ""
            self.refresh_content()
        else:
            await super().cancel()


class KindPicker(Picker):
    """Lists the fault types, starting with those that apply to the target.

    Unavailable fault types are dimmed and show the reason.
    """

    columns = 86

    def __init__(self, target: str) -> None:
        super().__init__()
        self.target = target

    def get_prompt(self) -> str:
        return f"Inject into {self.target}"

    def build_rows(self, columns: int) -> list[Row]:
        entries = [entry for entry in self.view.faults if self.typed in entry.fault.kind]
        if not entries:
            reason = f"no fault type matches {self.typed!r}" if self.typed else "fault types are not loaded yet"
            return [Row(line((reason, "dim")))]
        roles = set(find_target_roles(self.view, self.target))
        entries.sort(key=lambda entry: roles.isdisjoint(entry.fault.targets))
        rows: list[Row] = []
        for heading, group in groupby(entries, key=lambda entry: _choose_heading(entry.fault, roles)):
            rows.append(Row(line((heading, "head"))))
            rows += [Row(build_entry_line(entry, columns), entry.fault.kind) for entry in group]
        return rows

    def _find_selected_entry(self) -> FaultEntry | None:
        for entry in self.view.faults:
            if entry.fault.kind == self.sheet.cursor:
                return entry
        return None

    async def accept(self) -> None:
        """Open the preview for the selected fault type, or show why it is unavailable."""
        entry = self._find_selected_entry()
        if entry is None:
            return
        if not entry.availability.ok:
            reason = " — ".join(filter(None, (entry.availability.reason, entry.availability.remedy)))
            self.post_message(Notice(f"{entry.fault.kind} is unavailable: {reason}", "warn"))
            return
        if not can_inject(self.view, entry.fault, self.target):
            await self.host.open_overlay(TargetPicker(entry.fault))
            return

        await self.host.open_overlay(
            PreviewForm(entry.fault, self.target, build_previous=lambda: KindPicker(self.target))
        )


class TargetPicker(Picker):
    columns = 60

    def __init__(self, fault: Fault) -> None:
        super().__init__()
        self.fault = fault

    def get_prompt(self) -> str:
        return f"{self.fault.kind}: choose a target"

    def build_rows(self, columns: int) -> list[Row]:
        rows = []
        names = list_targets(self.view, self.fault)
        for name in names:
            if self.typed not in name:
                continue
            note = "resolved at injection time" if name in ROLES_BY_SELECTOR else ""
            fitted_note = fit_words(note, max(0, columns - TARGET_WIDTH), "dim")
            rows.append(Row(line(name.ljust(TARGET_WIDTH), *fitted_note), name))
        if rows:
            return rows
        reason = f"no target matches {self.typed!r}" if names else "no targets for this fault type"
        return [Row(EMPTY_LINE), Row(line((reason, "dim")))]

    async def accept(self) -> None:
        """Open the preview for the selected target."""
        if self.sheet.cursor:
            await self.host.open_overlay(
                PreviewForm(self.fault, self.sheet.cursor, build_previous=lambda: TargetPicker(self.fault))
            )
