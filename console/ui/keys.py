"""The key table, from which the key bindings, help screen, footer and `:` commands are generated."""

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct
from textual.binding import Binding

from console.util.structs import replace


class Where(StrEnum):
    """The scope in which a key is active. The value is its heading on the help screen."""

    APP = "Global (including dialogs and inputs)"
    SCREEN = "All screens"
    DASHBOARD = "Dashboard"
    DISCONNECTED = "Dashboard (disconnected)"
    LIST = "Navigation"
    TOPOLOGY = "Topology"
    FAULTS = "Faults"
    DIAGNOSIS = "Diagnosis"
    CHECKLIST = "Test checklist"
    TEST = "During and after a test"
    TASKS = "Task launcher"
    RESULTS = "Test results"
    DETAILS = "Details"
    REGIONS = "Regions"
    CHECK = "Consistency"
    SUMMARY = "Demo summary"
    TIMELINE = "Timeline screen"
    INCIDENTS = "Incidents"
    EXPERIMENTS = "Experiments"
    RUN = "Experiment run"
    REPORTS = "Results"
    SERVICES = "Services"
    SEARCH = "Search"
    AUDIT = "Audit log"
    KPIS = "KPIs"
    ADVICE = "Advisor"
    DRILL = "Drill"
    TRIAL = "Failure modes"  # The screen of the `trial` command.
    HELP = "Help"
    PAIR = "Split screens"  # Any screen with two panes.
    REPLAY = "Replay"
    DEMO = "Demo"
    DIALOG = "Dialogs"
    OVER = "Secondary screens"  # Any screen that opens over the dashboard.


class Key(Struct, frozen=True):
    """An action with its key bindings, labels and scope.

    Attributes:
        id: The action ID, which users rebind in their keymap. It may end in arguments for the action method:
            `step(-1)` calls `action_step(-1)`.
        keys: Comma-separated Textual key names. Empty if the action is only a `:` command.
        label: The short text in the footer.
        help: The text on the help screen.
        footer_rank: If the footer is too narrow, keys with a higher rank are kept. 0 means never shown.
        priority: Textual's priority binding, which is handled before the focused widget sees the key. Set for the kill
            switch, and for keys that open a prompt so that the following characters go to the prompt instead of a pane.
        changes_cluster: The action is disabled in read-only mode.
        verb: The command name at the `:` prompt.
        usage: The command's arguments.
    """

    id: str
    keys: str
    label: str
    help: str
    where: Where
    footer_rank: int = 0
    priority: bool = False
    changes_cluster: bool = False
    verb: str = ""
    usage: str = ""
    opens_screen: bool = False  # The action only opens the screen named by `id`.

    @property
    def works_in_replay(self) -> bool:
        """False if the action needs a live cluster."""
        return not self.changes_cluster and self.id not in _LIVE_ACTIONS

    @property
    def only_navigates(self) -> bool:
        """Whether the action changes only what is shown, so that a key that is typed ahead or pasted may run it."""
        if self.id == "choose":
            return self.where not in (Where.EXPERIMENTS, Where.ADVICE, Where.DRILL, Where.TRIAL)
        return self.opens_screen or self.where in (Where.LIST, Where.REPLAY) or self.id.partition("(")[0] in _NAVIGATION

    @property
    def action(self) -> str:
        """The name of the Textual action."""
        if self.opens_screen:
            return f"show_screen({self.id!r})"
        name, bracket, arguments = self.id.partition("(")
        return name.replace("-", "_") + bracket + arguments

    @property
    def key_text(self) -> str:
        """The keys in display form, such as `↑/k`, `?/f1` or `ctrl+r`."""
        if not self.keys:
            return ""
        return "/".join(_KEY_NAMES.get(name, name) for name in self.keys.split(","))

    @property
    def command_text(self) -> str:
        """The command and its arguments without the colon, such as `load [a|b|c] [RATE]`."""
        return f"{self.verb} {self.usage}".strip()

    @property
    def first_key(self) -> str:
        """The first key in display form."""
        return self.key_text.split("/")[0] if self.keys != "slash" else "/"


# Actions that need a live cluster but, unlike `changes_cluster` actions, stay enabled in read-only mode.
_LIVE_ACTIONS = frozenset(
    {
        "kill",
        "undo",
        "revert",
        "check",
        "experiments",
        "reads",
        "detach",
        "decide",
        "cluster-test",
        "app-test",
        "demo",
        "tune",
    }
)
# Actions that change only what is shown. Opening a dialog counts, because its confirmation is checked separately.
_NAVIGATION = frozenset({
    "add-tidb", "app-test", "arm", "ask", "back", "check", "close", "cluster-test", "command", "demo", "evidence",
    "experiments", "filter", "help", "hold", "inject", "less", "logs", "mark", "more", "next-pane", "next-task",
    "note-ticket", "other-list", "other-page", "page", "pane", "pane-left", "pane-right", "prev-pane", "redraw",
    "regions", "reload", "scale", "search", "select", "select-all", "select-beside", "stores", "table", "tasks", "tune",
    "unfold", "window", "zoom",
})  # fmt: skip
_KEY_NAMES = {
    "question_mark": "?", "colon": ":", "slash": "/", "escape": "esc", "up": "↑", "down": "↓", "left": "←",
    "right": "→", "left_square_bracket": "[", "right_square_bracket": "]", "pageup": "pgup", "pagedown": "pgdn",
    "plus": "+", "minus": "-", "shift+left": "shift+←", "shift+right": "shift+→",
}  # fmt: skip

KILL_KEY = "ctrl+r"
# Each row starts with the action ID, keys, footer label, help text and scope.
KEY_TABLE: tuple[Key, ...] = (
    Key("kill", KILL_KEY, "KILL SWITCH", "revert all faults without confirmation, then disarm", Where.APP,
        priority=True, verb="kill-switch"),
    Key("quit", "ctrl+q", "quit", "revert all faults, then quit", Where.APP, footer_rank=60, priority=True),
    Key("copy-or-quit", "ctrl+c", "copy", "copy the log selection; quit if nothing is selected", Where.APP,
        priority=True),
    Key("redraw", "ctrl+l", "redraw", "redraw the screen", Where.APP, priority=True),

    Key("diagnose", "d", "diagnose", "diagnose this or the latest incident", Where.SCREEN,
        footer_rank=70, verb="diagnose"),
    Key("cancel", "", "cancel", "cancel the streaming diagnosis", Where.SCREEN, verb="cancel"),
    Key("load", "y", "load", "start or stop the workload", Where.SCREEN,
        footer_rank=66, changes_cluster=True, verb="load", usage="[a|b|c] [RATE]"),
    Key("check", "C", "check", "start a consistency check, or show the running one", Where.SCREEN,
        footer_rank=67, verb="check", usage="[start|raw|stale|fresh|stop]"),
    Key("incidents", "i", "incidents", "incidents, detection times and past tickets", Where.SCREEN,
        footer_rank=40, verb="incidents", opens_screen=True),
    Key("timeline", "t", "timeline", "full event timeline", Where.SCREEN,
        footer_rank=44, verb="timeline", opens_screen=True),
    Key("experiments", "e", "experiments", "list and run experiments", Where.SCREEN,
        footer_rank=42, verb="experiments"),
    Key("cluster-test", "", "cluster test", "plan a cluster test", Where.SCREEN, verb="cluster", usage="test"),
    Key("app-test", "", "app test", "plan an app test", Where.SCREEN, verb="app", usage="test"),
    Key("demo", "", "demo", "choose a guided demo", Where.SCREEN, verb="demo"),
    Key("tune", "", "tune", "plan a comparison of election settings", Where.SCREEN, verb="tune"),
    Key("reports", "R", "results", "results of past tasks and experiments", Where.SCREEN,
        footer_rank=71, verb="reports", opens_screen=True),
    Key("audit", "L", "audit log", "view and verify the audit log", Where.SCREEN, verb="audit", opens_screen=True),
    Key("kpis", "K", "KPIs", "KPIs and targets: uptime, detection, recovery and more", Where.SCREEN,
        verb="kpi", opens_screen=True),
    Key("services", "o", "services", "integration status: Prometheus, chat, email, LLM", Where.SCREEN,
        verb="services", opens_screen=True),
    Key("trial", "M", "modes", "failure mode coverage, with evidence and trend", Where.SCREEN,
        verb="trial", opens_screen=True),
    Key("drill", "w", "drill", "drill question, timer, hints and answer form", Where.SCREEN,
        verb="drill", opens_screen=True),
    Key("filter", "slash", "filter", "filter rows by text (!text excludes)", Where.SCREEN,
        footer_rank=50, verb="filter", usage="[TEXT]", priority=True),
    Key("search", "ctrl+f", "search", "search tickets, reports, notes, audit log, faults and scenarios", Where.SCREEN,
        verb="search", usage="WORDS", priority=True),
    Key("ask", "Q", "ask", "ask about the cluster, a run, a ticket, the docs or the code; @MODE selects a mode",
        Where.SCREEN, verb="ask", usage="[@MODE] QUESTION", priority=True),
    Key("arm", "A", "arm", "re-arm after the kill switch (requires a reason)", Where.SCREEN,
        footer_rank=93, changes_cluster=True, verb="arm", usage="REASON", priority=True),
    Key("revert", "", "revert", "revert one fault; with no name, revert all and disarm", Where.SCREEN,
        verb="revert", usage="[TARGET|ID]"),
    Key("stores", "", "stores", "show stores full screen", Where.SCREEN, verb="stores"),
    Key("logs", "", "logs", "follow a component's log", Where.SCREEN, verb="logs", usage="COMPONENT"),
    Key("note", "", "note", "add a note to the timeline", Where.SCREEN, verb="note", usage="TEXT"),
    Key("reads", "", "reads", "start or stop read probes", Where.SCREEN, verb="reads", usage="on|off"),
    Key("screenshot", "s", "screenshot", "save the screen as SVG", Where.SCREEN, verb="screenshot"),
    Key("theme", "T", "theme", "next color theme", Where.SCREEN, verb="theme", usage="NAME"),
    Key("suspend", "ctrl+z", "suspend", "suspend the console; fg resumes it", Where.SCREEN),
    Key("back", "escape", "back", "cancel a streaming diagnosis or go back; never quits", Where.SCREEN),
    Key("command", "colon,ctrl+p", "command", "command line with completion", Where.SCREEN,
        footer_rank=88, priority=True),
    Key("help", "question_mark,f1", "help", "show common keys; tab lists all", Where.SCREEN,
        footer_rank=92, verb="help"),
    Key("detach", "", "detach", "quit without reverting; faults stay until they expire", Where.SCREEN, verb="detach"),
    Key("quit-soft", "q", "quit", "revert all faults, then quit", Where.SCREEN, footer_rank=85, verb="quit"),

    Key("next-pane", "tab", "pane", "next pane", Where.DASHBOARD, footer_rank=30),
    Key("prev-pane", "shift+tab", "pane", "previous pane", Where.DASHBOARD),
    Key("pane(1)", "1", "topology", "go to Topology", Where.DASHBOARD),
    Key("pane(2)", "2", "throughput", "go to Throughput", Where.DASHBOARD),
    Key("pane(3)", "3", "faults", "go to Faults", Where.DASHBOARD),
    Key("pane(4)", "4", "timer", "go to the detection timer", Where.DASHBOARD),
    Key("pane(5)", "5", "diagnosis", "go to Diagnosis", Where.DASHBOARD),
    Key("pane(6)", "6", "apps", "go to Apps, on a cluster with TiDB", Where.DASHBOARD),
    Key("pane-left", "h,left", "pane", "focus the left pane", Where.DASHBOARD),
    Key("pane-right", "l,right", "pane", "focus the right pane", Where.DASHBOARD),
    Key("retry", "r", "retry", "reconnect after a failure", Where.DISCONNECTED, footer_rank=99),
    Key("zoom", "z", "zoom", "toggle full screen for the focused pane", Where.DASHBOARD, footer_rank=34, verb="zoom"),
    Key("unfold", "enter", "open", "expand a collapsed pane", Where.DASHBOARD, footer_rank=96),
    Key("inject", "f", "inject", "choose a fault for the selected target", Where.DASHBOARD,
        footer_rank=100, changes_cluster=True, verb="inject", usage="KIND TARGET [SECONDS] [NAME=VALUE]"),
    Key("tasks", "n", "tasks", "start a cluster test, app test, demo or tuning", Where.DASHBOARD,
        footer_rank=95, changes_cluster=True),
    Key("undo", "x", "revert", "revert the active fault, or the one selected in Faults", Where.DASHBOARD,
        footer_rank=98),
    Key("table", "v", "table", "toggle between the map and the per-source status table", Where.DASHBOARD,
        footer_rank=36, verb="table"),
    Key("evidence", "E", "evidence", "toggle the full-screen diagnosis with evidence", Where.DASHBOARD,
        footer_rank=72, verb="evidence"),
    Key("card", "S", "save", "save the session summary as SVG and Markdown", Where.DASHBOARD,
        footer_rank=65, verb="card"),
    Key("regions", "r", "regions", "regions by store: leaders, followers, elections and moves", Where.DASHBOARD,
        footer_rank=68, verb="regions"),

    Key("up", "up,k", "up", "move up", Where.LIST),
    Key("down", "down,j", "down", "move down", Where.LIST),
    Key("page-up", "pageup", "page up", "scroll up a page", Where.LIST),
    Key("page-down", "pagedown", "page down", "scroll down a page", Where.LIST),
    Key("top", "g", "top", "first row", Where.LIST),
    Key("bottom", "G", "bottom", "last row; follow new rows", Where.LIST),
    Key("home", "home", "top", "first row", Where.LIST),
    Key("end", "end", "bottom", "last row; follow new rows", Where.LIST),

    Key("choose", "enter", "details", "details and log of the selected component", Where.TOPOLOGY,
        footer_rank=69, verb="details", usage="COMPONENT"),
    Key("select-beside(-1)", "left", "previous", "select the server on the left", Where.TOPOLOGY),
    Key("select-beside(1)", "right", "next", "select the server on the right, or else the next pane", Where.TOPOLOGY),

    Key("choose", "enter", "choose", "show fault details, or choose a fault if none is active", Where.FAULTS,
        footer_rank=69),

    Key("choose", "enter", "result", "verdict, chart and next step of the selected scenario", Where.CHECKLIST,
        footer_rank=99),
    Key("rerun", "F", "rerun failures", "rerun the failures; on the simulator, with the fix", Where.TEST,
        footer_rank=100, changes_cluster=True),
    Key("stop-test", "X", "stop", "stop the test, revert its fault and keep its results", Where.TEST, footer_rank=100),
    Key("fast-forward", "right_square_bracket", "fast-forward", "finish a simulated test in virtual time", Where.TEST,
        footer_rank=100),

    Key("start-task", "enter", "start", "confirm the plan and start", Where.TASKS, footer_rank=99),
    Key("add-tidb", "plus", "full TiDB test", "select every scenario, on a simulated TiDB cluster", Where.TASKS,
        footer_rank=99),
    Key("select", "space", "select", "select or deselect the scenario", Where.TASKS, footer_rank=98),
    Key("select-all", "a", "all", "select all scenarios, or none", Where.TASKS, footer_rank=96),
    Key("next-task(1)", "tab,right,l", "task", "next task", Where.TASKS, footer_rank=97),
    Key("next-task(-1)", "shift+tab,left,h", "previous task", "previous task", Where.TASKS),

    Key("choose", "enter", "details", "all checks and details of the selected scenario", Where.RESULTS, footer_rank=97),
    Key("copy", "c", "copy command", "copy the commands to the clipboard and a file", Where.RESULTS, footer_rank=96),
    Key("page(-1)", "left,h,shift+tab", "previous", "previous scenario, or the summary", Where.RESULTS, footer_rank=86),
    Key("page(1)", "right,l,tab", "next", "next scenario, or the summary", Where.RESULTS, footer_rank=89),

    Key("hold", "space", "pause", "pause or resume scrolling", Where.DIAGNOSIS, footer_rank=80),
    Key("decide", "enter", "run test", "run a read-only test to decide between two hypotheses", Where.DIAGNOSIS,
        footer_rank=82, verb="decide"),
    Key("copy", "c", "copy", "copy the recommended commands to the clipboard and a file", Where.DIAGNOSIS,
        footer_rank=78),

    Key("hold", "space", "pause", "pause or resume the log", Where.DETAILS, footer_rank=95),
    Key("mark", "v", "mark", "select the last line; extend with ↑ ↓, or use the mouse", Where.DETAILS, footer_rank=59),
    Key("copy", "c", "copy", "copy the selection to the clipboard and a file", Where.DETAILS, footer_rank=58),
    Key("reload", "r", "reload", "reload the data", Where.DETAILS, footer_rank=94),

    Key("choose", "enter", "details", "peers, range and running operator of the selected region", Where.REGIONS,
        footer_rank=96),
    Key("undo", "x", "revert", "revert the fault; if several, choose on the dashboard", Where.REGIONS, footer_rank=98),

    Key("stop-check", "x", "stop", "stop the check, then verify and delete its keys", Where.CHECK,
        footer_rank=96, changes_cluster=True),
    Key("stale-reads", "S", "stale reads", "toggle stale follower reads, which fail the check", Where.CHECK,
        footer_rank=95, changes_cluster=True),
    Key("scale(-1)", "right_square_bracket,plus", "zoom in", "zoom in", Where.CHECK, footer_rank=80),
    Key("scale(1)", "left_square_bracket,minus", "zoom out", "zoom out", Where.CHECK, footer_rank=81),

    Key("card", "S", "save", "save summary as SVG and Markdown", Where.SUMMARY, footer_rank=96),

    Key("hold", "space", "pause", "pause or resume the timeline", Where.TIMELINE, footer_rank=95),
    Key("mark", "v", "mark", "select the last event; extend with ↑ ↓, or use the mouse", Where.TIMELINE,
        footer_rank=59),
    Key("copy", "c", "copy", "copy the selection to the clipboard and a file", Where.TIMELINE, footer_rank=58),

    Key("choose", "enter", "details", "details of the incident's component", Where.INCIDENTS, footer_rank=96),
    Key("acknowledge", "a", "ack", "acknowledge the ticket", Where.INCIDENTS, footer_rank=95),
    Key("hold-ticket", "h", "hold", "hold the ticket open until it is resolved manually", Where.INCIDENTS,
        footer_rank=90),
    Key("resolve", "r", "resolve", "resolve the ticket; it reopens if the problem recurs", Where.INCIDENTS,
        footer_rank=91),
    Key("note-ticket", "n", "note", "add a note to the ticket", Where.INCIDENTS, footer_rank=92, priority=True),
    Key("postmortem", "p", "post-mortem", "draft a post-mortem for the ticket", Where.INCIDENTS, footer_rank=80),

    Key("choose", "enter", "run", "run the selected experiment after confirmation", Where.EXPERIMENTS, footer_rank=96),

    Key("confirm", "enter", "confirm rollback", "confirm the rollback in the audit log after the run", Where.RUN),

    Key("choose", "enter", "read", "open or scroll the result; esc returns", Where.REPORTS, footer_rank=96),
    Key("mark", "m", "mark", "mark two runs to compare them", Where.REPORTS, footer_rank=95),

    Key("reload", "r", "recheck", "recheck all services", Where.SERVICES, footer_rank=95),

    Key("choose", "enter", "open", "open the selected result", Where.SEARCH, footer_rank=96),

    Key("choose", "enter", "read", "scroll the entry; esc returns to the list", Where.AUDIT, footer_rank=96),

    Key("window(-1)", "left_square_bracket,minus", "shorter", "shorter window", Where.KPIS, footer_rank=95),
    Key("window(1)", "right_square_bracket,plus", "longer", "longer window", Where.KPIS, footer_rank=96),

    Key("choose", "enter", "run", "run the selected command; faults show a preview first", Where.ADVICE,
        footer_rank=96),

    Key("choose", "enter", "choose", "start the drill, edit a field, or submit", Where.DRILL, footer_rank=96),
    Key("next", "space", "hint", "show the next hint (costs points)", Where.DRILL, footer_rank=95),

    Key("choose", "enter", "test", "test the selected mode in a background simulation", Where.TRIAL, footer_rank=96),
    Key("try-all", "a", "test all", "test all modes (takes several minutes)", Where.TRIAL, footer_rank=95),

    Key("other-page", "tab", "toggle list", "toggle between common keys and all keys", Where.HELP, footer_rank=96),

    Key("other-list", "tab,shift+tab", "switch pane", "switch between the two panes", Where.PAIR, footer_rank=93),

    Key("play", "space", "play/pause", "play or pause the replay", Where.REPLAY, footer_rank=99),
    Key("step(-1)", "left", "−1s", "back 1s", Where.REPLAY, footer_rank=97),
    Key("step(1)", "right", "+1s", "forward 1s", Where.REPLAY, footer_rank=98),
    Key("step(-10)", "shift+left", "−10s", "back 10s", Where.REPLAY),
    Key("step(10)", "shift+right", "+10s", "forward 10s", Where.REPLAY),
    Key("slower", "left_square_bracket", "slower", "halve speed", Where.REPLAY),
    Key("faster", "right_square_bracket", "faster", "double speed", Where.REPLAY, footer_rank=90),
    Key("to-start", "home", "start", "jump to the start", Where.REPLAY),
    Key("to-end", "end", "end", "jump to the end", Where.REPLAY),
    Key("seek", "", "seek", "jump to a time in the recording", Where.REPLAY, verb="seek", usage="SECONDS"),
    Key("speed", "", "speed", "set the playback speed multiplier", Where.REPLAY, verb="speed", usage="FACTOR"),

    Key("next", "space", "next", "next chapter", Where.DEMO, footer_rank=99, verb="next"),
    Key("advance", "pagedown,right", "next", "next chapter, for presentation clickers", Where.DEMO, priority=True),
    Key("previous", "backspace", "previous", "previous chapter; reverts faults first", Where.DEMO,
        footer_rank=97, verb="previous"),
    Key("answer", "", "answer", "submit your diagnosis in a drill or demo", Where.DEMO,
        verb="answer", usage="KIND [COMPONENT]"),
    Key("abort", "escape", "end", "end the demo and revert; press the key twice, or run the command once", Where.DEMO,
        footer_rank=98, verb="abort-demo"),

    Key("back", "escape", "back", "back to the previous screen", Where.OVER, footer_rank=94),

    Key("close", "escape,q", "back", "cancel and close", Where.DIALOG, footer_rank=90),
    Key("accept", "enter", "accept", "confirm", Where.DIALOG, footer_rank=95),
    Key("less", "left,minus,h", "less", "decrease", Where.DIALOG),
    Key("more", "right,plus,l", "more", "increase", Where.DIALOG),
    Key("offer", "o", "offer", "in a preview, use the suggested value or exceed the limit", Where.DIALOG),
)  # fmt: skip
# Iterate in reverse so that the first key of each action wins.
_KEYS_BY_ACTION = {key.action.partition("(")[0]: key for key in reversed(KEY_TABLE)}
_KEYS_BY_BINDING_ID = {f"{key.where.name}.{key.id}": key for key in KEY_TABLE}


def list_keys(where: Where) -> tuple[Key, ...]:
    """Return the keys for a scope, in table order."""
    return tuple(key for key in KEY_TABLE if key.where is where)


def build_bindings(where: Where) -> list[Binding | tuple[str, str] | tuple[str, str, str]]:
    return [
        Binding(
            key.keys,
            key.action,
            key.label,
            show=False,
            priority=key.priority,
            tooltip=key.help,
            id=f"{where.name}.{key.id}",
        )
        for key in list_keys(where)
        if key.keys
    ]


def apply_keymap(key: Key, keymap: Mapping[str, str]) -> Key:
    """Apply the user's keymap, which maps action IDs to keys. The kill switch always keeps its default key too."""
    user_keys = keymap.get(key.id)
    if not user_keys:
        return key
    return replace(key, keys=f"{key.keys},{user_keys}" if key.id == "kill" else user_keys)


def build_textual_keymap(keymap: Mapping[str, str]) -> dict[str, str]:
    """Convert the user's keymap to one keyed by Textual binding IDs."""
    return {
        f"{key.where.name}.{key.id}": apply_keymap(key, keymap).keys
        for key in KEY_TABLE
        if key.id in keymap and key.keys
    }


def list_rebindable_actions() -> tuple[str, ...]:
    return tuple(dict.fromkeys(key.id for key in KEY_TABLE if key.keys))


def find_key(action: str) -> Key | None:
    """Return the first key table entry for a Textual action, or None."""
    return _KEYS_BY_ACTION.get(action)


def find_bound_key(binding: Binding) -> Key | None:
    """Return the key table entry of a binding, or None for one of Textual's own bindings."""
    return _KEYS_BY_BINDING_ID.get(binding.id or "")


def list_quit_keys(keymap: Mapping[str, str]) -> frozenset[str]:
    """Return the control keys that quit from any screen or dialog."""
    keys = [apply_keymap(key, keymap) for key in list_keys(Where.APP) if key.id in ("quit", "copy-or-quit")]
    return frozenset(name for key in keys for name in key.keys.split(",") if name.startswith("ctrl+"))


def list_command_keys() -> tuple[Key, ...]:
    """Return the actions that have a `:` command."""
    return tuple(key for key in KEY_TABLE if key.verb)
