"""The key table, from which the key bindings, help screen, footer and `:` commands are generated."""

from __future__ import annotations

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
    FAILED = "Dashboard (disconnected)"
    LIST = "Navigation"
    TOPOLOGY = "Topology"
    FAULTS = "Faults"
    DIAGNOSIS = "Diagnosis"
    DETAILS = "Details"
    REGIONS = "Regions"
    CHECK = "Consistency"
    CARD = "Demo summary"
    EVENTS = "Timeline screen"
    INCIDENTS = "Incidents"
    EXPERIMENTS = "Experiments"
    RUN = "Experiment run"
    REPORTS = "Reports"
    SERVICES = "Services"
    SEARCH = "Search"
    AUDIT = "Audit log"
    FIGURES = "KPIs"
    ADVICE = "Advisor"
    DRILL = "Drill"
    TRIAL = "Failure modes"
    HELP = "Help"
    PAIR = "Split screens"
    REPLAY = "Replay"
    DEMO = "Demo"
    DIALOG = "Dialogs"
    OVER = "Secondary screens"


class Key(Struct, frozen=True):
    """An action with its key bindings, labels and scope.

    Attributes:
        show: The priority in the footer. 0 means never shown.
        priority: The key is handled before the focused widget sees it. Set for the kill switch, and for keys that open
            a prompt so that the following characters go to the prompt instead of a pane.
        fault: The action changes the cluster and is disabled in read-only mode.
        verb: The command name at the `:` prompt.
        usage: The command's arguments.
    """

    id: str
    keys: str
    label: str
    help: str
    where: Where
    show: int = 0
    priority: bool = False
    fault: bool = False
    verb: str = ""
    usage: str = ""
    opens_screen: bool = False  # The action only opens the screen named by `id`.

    @property
    def works_in_replay(self) -> bool:
        """False if the action needs a live cluster."""
        return not self.fault and self.id not in _LIVE_ACTIONS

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
    def first_key(self) -> str:
        """The first key in display form."""
        return self.key_text.split("/")[0] if self.keys != "slash" else "/"


# Actions that need a live cluster but, unlike `fault` actions, stay enabled in read-only mode.
_LIVE_ACTIONS = frozenset({"kill", "undo", "revert", "check", "experiments", "reads", "detach", "decide"})
_KEY_NAMES = {
    "question_mark": "?", "colon": ":", "slash": "/", "escape": "esc", "up": "↑", "down": "↓", "left": "←",
    "right": "→", "left_square_bracket": "[", "right_square_bracket": "]", "pageup": "pgup", "pagedown": "pgdn",
    "plus": "+", "minus": "-", "shift+left": "shift+←", "shift+right": "shift+→",
}  # fmt: skip

KILL_KEY = "ctrl+r"
_W = Where
KEY_TABLE: tuple[Key, ...] = (
    Key("kill", KILL_KEY, "KILL SWITCH", "revert all faults without confirmation, then disarm", _W.APP,
        priority=True, verb="kill-switch"),
    Key("quit", "ctrl+q", "quit", "revert all faults, then quit", _W.APP, show=60, priority=True),
    Key("copy-or-quit", "ctrl+c", "copy", "copy the log selection; quit if nothing is selected", _W.APP,
        priority=True),
    Key("redraw", "ctrl+l", "redraw", "redraw the screen", _W.APP,
        priority=True),
    Key("diagnose", "d", "diagnose", "diagnose this or the latest incident", _W.SCREEN, show=70, verb="diagnose"),
    Key("cancel", "", "cancel", "cancel the streaming diagnosis", _W.SCREEN, verb="cancel"),
    Key("load", "y", "load", "start or stop the workload", _W.SCREEN, show=66, fault=True, verb="load",
        usage="[a|b|c] [RATE]"),
    Key("check", "C", "check", "start a consistency check, or show the running one", _W.SCREEN, show=67,
        verb="check", usage="[start|raw|stale|fresh|stop]"),
    Key("incidents", "i", "incidents", "incidents, detection times and past tickets", _W.SCREEN, show=40,
        verb="incidents", opens_screen=True),
    Key("timeline", "t", "timeline", "full event timeline", _W.SCREEN, show=44, verb="timeline",
        opens_screen=True),
    Key("experiments", "e", "experiments", "list and run experiments", _W.SCREEN, show=42,
        verb="experiments"),
    Key("reports", "R", "reports", "view and compare run reports", _W.SCREEN, show=41,
        verb="reports", opens_screen=True),
    Key("audit", "L", "audit log", "view and verify the audit log", _W.SCREEN,
        verb="audit", opens_screen=True),
    Key("kpis", "K", "KPIs", "KPIs and targets: uptime, detection, recovery and more", _W.SCREEN, verb="kpi",
        opens_screen=True),
    Key("services", "o", "services", "integration status: Prometheus, chat, email, LLM", _W.SCREEN,
        verb="services", opens_screen=True),
    Key("trial", "M", "modes", "failure mode coverage, with evidence and trend", _W.SCREEN, verb="trial",
        opens_screen=True),
    Key("drill", "w", "drill", "drill question, timer, hints and answer form", _W.SCREEN,
        verb="drill", opens_screen=True),
    Key("filter", "slash", "filter", "filter rows by text (!text excludes)", _W.SCREEN, show=50,
        verb="filter", usage="[TEXT]", priority=True),
    Key("search", "ctrl+f", "search", "search tickets, reports, notes, audit log, faults and scenarios",
        _W.SCREEN, verb="search", usage="WORDS", priority=True),
    Key("ask", "Q", "ask", "ask about the cluster, a run, a ticket, the docs or the code; @MODE selects a mode",
        _W.SCREEN, verb="ask", usage="[@MODE] QUESTION", priority=True),
    Key("arm", "A", "arm", "re-arm after the kill switch (requires a reason)", _W.SCREEN, fault=True,
        verb="arm", usage="REASON", priority=True),
    Key("revert", "", "revert", "revert one fault; with no name, revert all and disarm", _W.SCREEN,
        verb="revert", usage="[TARGET|ID]"),
    Key("stores", "", "stores", "show stores full screen", _W.SCREEN, verb="stores"),
    Key("logs", "", "logs", "follow a component's log", _W.SCREEN, verb="logs", usage="COMPONENT"),
    Key("note", "", "note", "add a note to the timeline", _W.SCREEN, verb="note", usage="TEXT"),
    Key("reads", "", "reads", "start or stop read probes", _W.SCREEN, verb="reads", usage="on|off"),
    Key("screenshot", "s", "screenshot", "save the screen as SVG", _W.SCREEN, verb="screenshot"),
    Key("theme", "T", "theme", "next color theme", _W.SCREEN, verb="theme", usage="NAME"),
    Key("suspend", "ctrl+z", "suspend", "suspend the console; fg resumes it", _W.SCREEN),
    Key("back", "escape", "back", "cancel a streaming diagnosis or go back; never quits", _W.SCREEN),
    Key("command", "colon,ctrl+p", "command", "command line with completion", _W.SCREEN, show=88, priority=True),
    Key("help", "question_mark,f1", "help", "show common keys; tab lists all", _W.SCREEN, show=92, verb="help"),
    Key("detach", "", "detach", "quit without reverting; faults stay until they expire", _W.SCREEN, verb="detach"),
    Key("quit-soft", "q", "quit", "revert all faults, then quit", _W.SCREEN, show=85, verb="quit"),
    Key("next-pane", "tab", "pane", "next pane", _W.DASHBOARD, show=30),
    Key("prev-pane", "shift+tab", "pane", "previous pane", _W.DASHBOARD),
    Key("pane(1)", "1", "topology", "go to Topology", _W.DASHBOARD),
    Key("pane(2)", "2", "throughput", "go to Throughput", _W.DASHBOARD),
    Key("pane(3)", "3", "faults", "go to Faults", _W.DASHBOARD),
    Key("pane(4)", "4", "timer", "go to the detection timer", _W.DASHBOARD),
    Key("pane(5)", "5", "diagnosis", "go to Diagnosis", _W.DASHBOARD),
    Key("pane-left", "h,left", "pane", "focus the left pane", _W.DASHBOARD),
    Key("pane-right", "l,right", "pane", "focus the right pane", _W.DASHBOARD),
    Key("retry", "r", "retry", "reconnect after a failure", _W.FAILED),
    Key("zoom", "z", "zoom", "toggle full screen for the focused pane", _W.DASHBOARD, show=34,
        verb="zoom"),
    Key("unfold", "enter", "open", "expand a collapsed pane", _W.DASHBOARD,
        show=96),
    Key("inject", "f", "inject", "choose a fault for the selected target", _W.DASHBOARD, show=100, fault=True,
        verb="inject", usage="KIND TARGET [SECONDS] [NAME=VALUE]"),
    Key("undo", "x", "revert", "revert the active fault, or the one selected in Faults", _W.DASHBOARD,
        show=98),
    Key("table", "v", "table", "toggle between the map and the per-source status table",
        _W.DASHBOARD, show=36, verb="table"),
    Key("evidence", "E", "evidence", "toggle the full-screen diagnosis with evidence", _W.DASHBOARD,
        show=72, verb="evidence"),
    Key("card", "S", "save", "save the session summary as SVG and Markdown", _W.DASHBOARD,
        show=65, verb="card"),
    Key("regions", "r", "regions", "regions by store: leaders, followers, elections and moves", _W.DASHBOARD, show=68,
        verb="regions"),
    Key("up", "up,k", "up", "move up", _W.LIST),
    Key("down", "down,j", "down", "move down", _W.LIST),
    Key("page-up", "pageup", "page up", "scroll up a page", _W.LIST),
    Key("page-down", "pagedown", "page down", "scroll down a page", _W.LIST),
    Key("top", "g", "top", "first row", _W.LIST),
    Key("bottom", "G", "bottom", "last row; follow new rows", _W.LIST),
    Key("home", "home", "top", "first row", _W.LIST),
    Key("end", "end", "bottom", "last row; follow new rows", _W.LIST),
    Key("choose", "enter", "details", "details and log of the selected component", _W.TOPOLOGY, show=69,
        verb="details", usage="COMPONENT"),
    Key("choose", "enter", "choose", "show fault details, or choose a fault if none is active", _W.FAULTS,
        show=69),
    Key("hold", "space", "pause", "pause or resume scrolling", _W.DIAGNOSIS, show=80),
    Key("decide", "enter", "run test", "run a read-only test to decide between two hypotheses", _W.DIAGNOSIS,
        show=82, verb="decide"),
    Key("copy", "c", "copy", "copy the recommended commands to the clipboard and a file", _W.DIAGNOSIS,
        show=78),
    Key("hold", "space", "pause", "pause or resume the log", _W.DETAILS, show=95),
    Key("mark", "v", "mark", "select the last line; extend with ↑ ↓, or use the mouse", _W.DETAILS, show=59),
    Key("copy", "c", "copy", "copy the selection to the clipboard and a file", _W.DETAILS, show=58),
    Key("reload", "r", "reload", "reload the data", _W.DETAILS, show=94),
    Key("choose", "enter", "details", "peers, range and running operator of the selected region", _W.REGIONS, show=96),
    Key("undo", "x", "revert", "revert the fault; if several, choose on the dashboard", _W.REGIONS, show=98),
    Key("stop-check", "x", "stop", "stop the check, then verify and delete its keys", _W.CHECK, show=96, fault=True),
    Key("stale-reads", "S", "stale reads", "toggle stale follower reads, which fail the check",
        _W.CHECK, show=95, fault=True),
    Key("scale(-1)", "right_square_bracket,plus", "zoom in", "zoom in", _W.CHECK, show=80),
    Key("scale(1)", "left_square_bracket,minus", "zoom out", "zoom out", _W.CHECK, show=81),
    Key("card", "S", "save", "save summary as SVG and Markdown", _W.CARD, show=96),
    Key("hold", "space", "pause", "pause or resume the timeline", _W.EVENTS, show=95),
    Key("mark", "v", "mark", "select the last event; extend with ↑ ↓, or use the mouse", _W.EVENTS, show=59),
    Key("copy", "c", "copy", "copy the selection to the clipboard and a file", _W.EVENTS, show=58),
    Key("choose", "enter", "details", "details of the incident's component", _W.INCIDENTS, show=96),
    Key("acknowledge", "a", "ack", "acknowledge the ticket", _W.INCIDENTS, show=95),
    Key("hold-ticket", "h", "hold", "hold the ticket open until it is resolved manually", _W.INCIDENTS, show=90),
    Key("resolve", "r", "resolve", "resolve the ticket; it reopens if the problem recurs", _W.INCIDENTS, show=91),
    Key("note-ticket", "n", "note", "add a note to the ticket", _W.INCIDENTS, show=92, priority=True),
    Key("postmortem", "p", "post-mortem", "draft a post-mortem for the ticket", _W.INCIDENTS, show=80),
    Key("choose", "enter", "run", "run the selected experiment after confirmation", _W.EXPERIMENTS,
        show=96),
    Key("confirm", "enter", "confirm rollback", "confirm the rollback in the audit log after the run",
        _W.RUN, show=96),
    Key("choose", "enter", "read", "scroll the report; esc returns to the list", _W.REPORTS, show=96),
    Key("mark", "m", "mark", "mark two runs to compare them", _W.REPORTS, show=95),
    Key("reload", "r", "recheck", "recheck all services", _W.SERVICES, show=95),
    Key("choose", "enter", "open", "open the selected result", _W.SEARCH, show=96),
    Key("choose", "enter", "read", "scroll the entry; esc returns to the list", _W.AUDIT, show=96),
    Key("window(-1)", "left_square_bracket,minus", "shorter", "shorter window", _W.FIGURES, show=95),
    Key("window(1)", "right_square_bracket,plus", "longer", "longer window", _W.FIGURES, show=96),
    Key("choose", "enter", "run", "run the selected command; faults show a preview first",
        _W.ADVICE, show=96),
    Key("choose", "enter", "choose", "start the drill, edit a field, or submit", _W.DRILL, show=96),
    Key("next", "space", "hint", "show the next hint (costs points)", _W.DRILL, show=95),
    Key("choose", "enter", "test", "test the selected mode in a background simulation", _W.TRIAL, show=96),
    Key("try-all", "a", "test all", "test all modes (takes several minutes)", _W.TRIAL, show=95),
    Key("other-page", "tab", "toggle list", "toggle between common keys and all keys", _W.HELP, show=96),
    Key("other-list", "tab,shift+tab", "switch pane", "switch between the two panes", _W.PAIR, show=93),
    Key("play", "space", "play/pause", "play or pause the replay", _W.REPLAY, show=99),
    Key("step(-1)", "left", "−1s", "back 1s", _W.REPLAY, show=97),
    Key("step(1)", "right", "+1s", "forward 1s", _W.REPLAY, show=98),
    Key("step(-10)", "shift+left", "−10s", "back 10s", _W.REPLAY),
    Key("step(10)", "shift+right", "+10s", "forward 10s", _W.REPLAY),
    Key("slower", "left_square_bracket", "slower", "halve speed", _W.REPLAY),
    Key("faster", "right_square_bracket", "faster", "double speed", _W.REPLAY, show=90),
    Key("to-start", "home", "start", "jump to the start", _W.REPLAY),
    Key("to-end", "end", "end", "jump to the end", _W.REPLAY),
    Key("seek", "", "seek", "jump to a time in the recording", _W.REPLAY, verb="seek", usage="SECONDS"),
    Key("speed", "", "speed", "set the playback speed multiplier", _W.REPLAY, verb="speed", usage="FACTOR"),
    Key("next", "space", "next", "next chapter", _W.DEMO, show=99, verb="next"),
    Key("advance", "pagedown,right", "next", "next chapter, for presentation clickers", _W.DEMO, priority=True),
    Key("previous", "backspace", "back", "previous chapter; reverts faults first", _W.DEMO,
        show=97, verb="previous"),
    Key("answer", "", "answer", "submit your diagnosis in a drill or demo", _W.DEMO, verb="answer",
        usage="KIND [COMPONENT]"),
    Key("abort", "escape", "end", "end the demo and revert; press the key twice, or run the command once",
        _W.DEMO, show=98, verb="abort-demo"),
    Key("back", "escape", "back", "back to the previous screen", _W.OVER, show=94),
    Key("close", "escape,q", "back", "cancel and close", _W.DIALOG, show=90),
    Key("accept", "enter", "accept", "confirm", _W.DIALOG, show=95),
    Key("less", "left,minus,h", "less", "decrease", _W.DIALOG),
    Key("more", "right,plus,l", "more", "increase", _W.DIALOG),
    Key("offer", "o", "offer", "in a preview, use the suggested value or exceed the limit", _W.DIALOG),
)  # fmt: skip
# Iterate in reverse so that the first key of each action wins.
_KEYS_BY_ACTION = {key.action.partition("(")[0]: key for key in reversed(KEY_TABLE)}


def list_keys(where: Where) -> tuple[Key, ...]:
    """Return the keys for a scope, in table order."""
    return tuple(k for k in KEY_TABLE if k.where is where)


def build_bindings(where: Where) -> list[Binding | tuple[str, str] | tuple[str, str, str]]:
    """Return the Textual bindings for a scope."""
    return [
        Binding(k.keys, k.action, k.label, show=False, priority=k.priority, tooltip=k.help, id=f"{where.name}.{k.id}")
        for k in list_keys(where)
        if k.keys
    ]


def apply_keymap(key: Key, keymap: Mapping[str, str]) -> Key:
    """Apply the user's keymap, which maps action IDs to keys. The kill switch always keeps its default key too."""
    user_keys = keymap.get(key.id)
    if not user_keys:
        return key
    return replace(key, keys=f"{key.keys},{user_keys}" if key.id == "kill" else user_keys)


def build_textual_keymap(keymap: Mapping[str, str]) -> dict[str, str]:
    """Convert the user's keymap to one keyed by Textual binding IDs."""
    return {f"{k.where.name}.{k.id}": apply_keymap(k, keymap).keys for k in KEY_TABLE if k.id in keymap and k.keys}


def list_rebindable_actions() -> tuple[str, ...]:
    """Return the IDs of all actions that a keymap can rebind."""
    return tuple(dict.fromkeys(k.id for k in KEY_TABLE if k.keys))


def find_key(action: str) -> Key | None:
    """Return the first key table entry for a Textual action, or None."""
    return _KEYS_BY_ACTION.get(action)


def list_command_keys() -> tuple[Key, ...]:
    """Return the actions that have a `:` command."""
    return tuple(k for k in KEY_TABLE if k.verb)
