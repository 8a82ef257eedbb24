"""The extras: features that are not needed to inject, detect, diagnose and revert a fault.

An extra may import the core. The core knows an extra only by a name in `EXTRA_PARTS`, and loads it on first use.
"""

from __future__ import annotations

from pkgutil import resolve_name
from typing import Any

# name -> "module:attribute" below `console`. A command also has a row in cli/main.py, and a screen a key in ui/keys.py.
EXTRA_PARTS = {
    "ask command": "extras.advisor.command:ask",
    "advice screen": "extras.advisor.screen:AdviceScreen",
    "build_advisor": "extras.advisor.desk:build_advisor",
    "build_record_advisor": "extras.advisor.desk:build_record_advisor",
    "load_modes": "extras.advisor.prompts:load_modes",
    "translate_command": "extras.advisor.prompts:translate_command",

    "catalogue command": "extras.assessment.commands:catalogue",
    "dev advice command": "extras.assessment.commands:advice",
    "trial screen": "extras.assessment.screen:TrialScreen",
    "TrialDesk": "extras.assessment.desk:TrialDesk",
    "evaluate_advisor": "extras.assessment.commands:evaluate_advisor",

    "import_file": "extras.converters.importer:import_file",

    "demo command": "demo.commands:demo",
    "tutorial command": "demo.commands:tutorial",
    "write_replay_tape": "demo.commands:write_replay_tape",

    "drill command": "extras.drills.command:drill",
    "drill screen": "extras.drills.screen:DrillScreen",
    "list_drill_entries": "extras.drills.command:list_drill_entries",
    "open_drill": "extras.drills.command:open_drill",

    "synth command": "extras.synthesis.command:synth",

    "watch command": "extras.watch.commands:watch",
    "alerts command": "extras.watch.commands:alerts",
    "schedule command": "extras.watch.commands:show_schedule",
    "bot command": "extras.watch.commands:bot",
    "deliver_to_route": "extras.watch.alerts.delivery:deliver_to_route",
    "open_ticket_issue": "extras.watch.github.ticket_issue:open_ticket_issue",
}  # fmt: skip


def load_extra(name: str) -> Any:
    """Import the part of an extra that has this name, and return it."""
    return resolve_name(f"console.{EXTRA_PARTS[name]}")
