"""Optional features that are not needed to inject, detect, diagnose or revert a fault.

Extras may import the core. The core refers to extras only by their names in `EXTRA_PARTS`, and loads them on first use.
"""

from pkgutil import resolve_name
from typing import Any

# name -> "module:attribute". Commands must also be listed in cli/main.py, and screens need a key in ui/keys.py.
EXTRA_PARTS = {
    "ask command": "console.extras.advisor.command:ask",
    "advice screen": "console.extras.advisor.screen:AdviceScreen",
    "build_advisor": "console.extras.advisor.service:build_advisor",
    "build_record_advisor": "console.extras.advisor.service:build_record_advisor",
    "load_modes": "console.extras.advisor.prompts:load_modes",
    "translate_command": "console.extras.advisor.prompts:translate_command",

    "catalogue command": "console.extras.assessment.commands:catalogue",
    "dev advice command": "console.extras.assessment.commands:advice",
    "trial screen": "console.extras.assessment.screen:TrialScreen",
    "TrialService": "console.extras.assessment.service:TrialService",
    "evaluate_advisor": "console.extras.assessment.commands:evaluate_advisor",

    "import_file": "console.extras.converters.importer:import_file",

    "demo command": "console.demo.commands:demo",
    "load_demo_scripts": "console.demo.script:load_scripts",
    "tutorial command": "console.demo.commands:tutorial",
    "write_replay_tape": "console.demo.commands:write_replay_tape",

    "drill command": "console.extras.drills.command:drill",
    "drill screen": "console.extras.drills.screen:DrillScreen",
    "list_drill_entries": "console.extras.drills.command:list_drill_entries",
    "open_drill": "console.extras.drills.command:open_drill",

    "synth command": "console.extras.synthesis.command:synth",

    "watch command": "console.extras.watch.commands:watch",
    "alerts command": "console.extras.watch.commands:alerts",
    "schedule command": "console.extras.watch.commands:show_schedule",
    "bot command": "console.extras.watch.commands:bot",
    "deliver_to_route": "console.extras.watch.alerts.delivery:deliver_to_route",
    "open_ticket_issue": "console.extras.watch.github.github_api:open_ticket_issue",
}  # fmt: skip


def load_extra(name: str) -> Any:
    """Import and return the object registered under `name` in `EXTRA_PARTS`."""
    return resolve_name(EXTRA_PARTS[name])
