"""Every key of the console in one table, from which bindings, help screen, footer and command line are generated."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct
from textual.binding import Binding

from console.util.structs import replace


class Where(StrEnum):
    """The place where a key works; its value is the heading in the help screen."""

    APP = "Anywhere, under any dialog and in any input"
    SCREEN = "Every screen"
    DASHBOARD = "Dashboard"
    FAILED = "Dashboard without a connection"
    LIST = "Moving in a pane or a list"
    TOPOLOGY = "Topology"
    FAULTS = "Faults"
    DIAGNOSIS = "Diagnosis"
    DETAILS = "Details"
    REGIONS = "Regions"
    CHECK = "Consistency"
    CARD = "The card at the end of a demo"
    EVENTS = "Timeline screen"
    INCIDENTS = "Incidents"
    EXPERIMENTS = "Experiments"
    RUN = "A run of an experiment"
    REPORTS = "Reports"
    SERVICES = "Services"
    SEARCH = "Search"
    AUDIT = "Audit log"
    FIGURES = "Figures"
    ADVICE = "Advisor"
    DRILL = "Drill"
    TRIAL = "Failure modes"
    HELP = "Help"
    PAIR = "A screen of two lists"
    REPLAY = "Replay"
    DEMO = "Demo"
    DIALOG = "Dialogs"
    OVER = "A screen over the dashboard"


class Key(Struct, frozen=True):
    """One action with its keys, its texts and the place where it works.

    The app handles `priority` keys before the focused widget: the kill switch, and the keys that open an input line,
    so that the next characters go into that line and not to a pane.
    `show` is the weight in the footer (0: never shown). `fault` marks actions that change the system; they are off in
    read-only mode. `verb` is the word for the command line, `usage` its arguments.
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
    opens_screen: bool = False  # its action only opens the screen that has its id as its name

    @property
    def action(self) -> str:
        """The name of the Textual action."""
        if self.opens_screen:
            return f"show_screen({self.id!r})"
        name, bracket, arguments = self.id.partition("(")
        return name.replace("-", "_") + bracket + arguments

    @property
    def key_text(self) -> str:
        """The keys as text for people: `↑/k`, `?/f1`, `ctrl+r`."""
        return "/".join(_KEY_NAMES.get(k, k) for k in self.keys.split(",")) if self.keys else ""

    @property
    def first_key(self) -> str:
        """The first of the keys as text for people."""
        return self.key_text.split("/")[0] if self.keys != "slash" else "/"


_KEY_NAMES = {
    "question_mark": "?", "colon": ":", "slash": "/", "escape": "esc", "up": "↑", "down": "↓", "left": "←",
    "right": "→", "left_square_bracket": "[", "right_square_bracket": "]", "pageup": "pgup", "pagedown": "pgdn",
    "plus": "+", "minus": "-", "shift+left": "shift+←", "shift+right": "shift+→",
}  # fmt: skip

KILL_KEY = "ctrl+r"
_W = Where
KEY_TABLE: tuple[Key, ...] = (
    Key("kill", KILL_KEY, "KILL SWITCH", "revert every injection at once, without asking, then disarm", _W.APP,
        priority=True, verb="kill-switch"),
    Key("quit", "ctrl+q", "quit", "revert all faults, then quit", _W.APP, show=60, priority=True),
    Key("copy-or-quit", "ctrl+c", "copy", "copy what is marked in a log; if nothing is marked: quit", _W.APP,
        priority=True),
    Key("redraw", "ctrl+l", "redraw", "redraw the whole screen, for instance after output of another program", _W.APP,
        priority=True),
    Key("diagnose", "d", "diagnose", "diagnose this incident, or the newest", _W.SCREEN, show=70, verb="diagnose"),
    Key("cancel", "", "cancel", "cancel the streaming diagnosis", _W.SCREEN, verb="cancel"),
    Key("load", "y", "load", "start or stop the workload", _W.SCREEN, show=66, fault=True, verb="load",
        usage="[a|b|c] [RATE]"),
    Key("check", "C", "check", "check whether data is lost; once it runs: its clients' operations", _W.SCREEN, show=67,
        verb="check", usage="[start|raw|stale|fresh|stop]"),
    Key("incidents", "i", "incidents", "incidents with their detection times, and earlier tickets", _W.SCREEN, show=40,
        verb="incidents", opens_screen=True),
    Key("timeline", "t", "timeline", "the whole event timeline", _W.SCREEN, show=44, verb="timeline",
        opens_screen=True),
    Key("experiments", "e", "experiments", "experiments: hypothesis, steady state, proof", _W.SCREEN, show=42,
        verb="experiments"),
    Key("reports", "R", "reports", "reports of past runs, and a comparison of two", _W.SCREEN, show=41,
        verb="reports", opens_screen=True),
    Key("audit", "L", "audit log", "the audit log, and whether it was changed", _W.SCREEN,
        verb="audit", opens_screen=True),
    Key("kpis", "K", "figures", "key figures and targets: uptime, detection, recovery and more", _W.SCREEN, verb="kpi",
        opens_screen=True),
    Key("services", "o", "services", "the services around the console: Prometheus, chats, mail, the model", _W.SCREEN,
        verb="services", opens_screen=True),
    Key("trial", "M", "modes", "failure modes: which are defended, with evidence and trend", _W.SCREEN, verb="trial",
        opens_screen=True),
    Key("drill", "w", "drill", "the drill's question with clock and hints, and a form for the answer", _W.SCREEN,
        verb="drill", opens_screen=True),
    Key("filter", "slash", "filter", "show only rows that contain a text (!text: rows without it)", _W.SCREEN, show=50,
        verb="filter", usage="[TEXT]", priority=True),
    Key("search", "ctrl+f", "search", "find words in tickets, reports, notes, the audit log, faults and scenarios",
        _W.SCREEN, verb="search", usage="WORDS", priority=True),
    Key("ask", "Q", "ask", "ask about this cluster, a run, a ticket, the manual or the code; @MODE asks for more",
        _W.SCREEN, verb="ask", usage="[@MODE] QUESTION", priority=True),
    Key("arm", "A", "arm", "allow injections again after the kill switch, with a reason", _W.SCREEN, fault=True,
        verb="arm", usage="REASON", priority=True),
    Key("revert", "", "revert", "revert one injection; without a name: all, then disarm", _W.SCREEN,
        verb="revert", usage="[TARGET|ID]"),
    Key("stores", "", "stores", "the stores on the whole screen", _W.SCREEN, verb="stores"),
    Key("logs", "", "logs", "follow the log of a component", _W.SCREEN, verb="logs", usage="COMPONENT"),
    Key("note", "", "note", "add a note to the timeline", _W.SCREEN, verb="note", usage="TEXT"),
    Key("reads", "", "reads", "start or stop the console's own reads", _W.SCREEN, verb="reads", usage="on|off"),
    Key("screenshot", "s", "screenshot", "save the screen as SVG", _W.SCREEN, verb="screenshot"),
    Key("theme", "T", "theme", "next colour theme", _W.SCREEN, verb="theme", usage="NAME"),
    Key("suspend", "ctrl+z", "suspend", "suspend the console; fg resumes it", _W.SCREEN),
    Key("back", "escape", "back", "cancel a streaming diagnosis, else go back; never quits", _W.SCREEN),
    Key("command", "colon,ctrl+p", "command", "command line with completion", _W.SCREEN, show=88, priority=True),
    Key("help", "question_mark,f1", "help", "the main keys here; tab lists all", _W.SCREEN, show=92, verb="help"),
    Key("detach", "", "detach", "quit without reverting; faults stay until they expire", _W.SCREEN, verb="detach"),
    Key("quit-soft", "q", "quit", "revert all faults, then quit", _W.SCREEN, show=60, verb="quit"),
    Key("next-pane", "tab", "pane", "next pane", _W.DASHBOARD, show=30),
    Key("prev-pane", "shift+tab", "pane", "previous pane", _W.DASHBOARD),
    Key("pane(1)", "1", "topology", "go to Topology", _W.DASHBOARD),
    Key("pane(2)", "2", "throughput", "go to Throughput", _W.DASHBOARD),
    Key("pane(3)", "3", "faults", "go to Faults", _W.DASHBOARD),
    Key("pane(4)", "4", "timer", "go to the detection timer", _W.DASHBOARD),
    Key("pane(5)", "5", "diagnosis", "go to Diagnosis", _W.DASHBOARD),
    Key("pane-left", "h,left", "pane", "pane to the left", _W.DASHBOARD),
    Key("pane-right", "l,right", "pane", "pane to the right", _W.DASHBOARD),
    Key("retry", "r", "try again", "connect again after a failure", _W.FAILED),
    Key("zoom", "z", "zoom", "show the focused pane on the whole screen, and back", _W.DASHBOARD, show=34,
        verb="zoom"),
    Key("unfold", "enter", "open", "open a pane that has only one line", _W.DASHBOARD,
        show=96),
    Key("inject", "f", "inject", "choose a fault for the selected target", _W.DASHBOARD, show=100, fault=True,
        verb="inject", usage="KIND TARGET [SECONDS] [NAME=VALUE]"),
    Key("undo", "x", "revert", "revert the fault; of several, the one that is selected in Faults", _W.DASHBOARD,
        show=98),
    Key("table", "v", "table", "the table of what each vantage point reports in place of the map, and back",
        _W.DASHBOARD, show=36, verb="table"),
    Key("evidence", "E", "evidence", "the diagnosis with all its evidence on the whole screen, and back", _W.DASHBOARD,
        show=72, verb="evidence"),
    Key("card", "S", "save card", "save the faults of this session and its chart as SVG and Markdown", _W.DASHBOARD,
        show=65, verb="card"),
    Key("regions", "r", "regions", "regions by stores: leaders, followers, elections and moves", _W.DASHBOARD, show=68,
        verb="regions"),
    Key("up", "up,k", "up", "one row up", _W.LIST),
    Key("down", "down,j", "down", "one row down", _W.LIST),
    Key("page-up", "pageup", "page up", "one page up", _W.LIST),
    Key("page-down", "pagedown", "page down", "one page down", _W.LIST),
    Key("top", "g", "top", "first row", _W.LIST),
    Key("bottom", "G", "bottom", "last row; follow new rows", _W.LIST),
    Key("home", "home", "top", "first row", _W.LIST),
    Key("end", "end", "bottom", "last row; follow new rows", _W.LIST),
    Key("choose", "enter", "details", "details and log of the selected component", _W.TOPOLOGY, show=69,
        verb="details", usage="COMPONENT"),
    Key("choose", "enter", "choose", "details of the selected injection; without one, choose a fault", _W.FAULTS,
        show=69),
    Key("hold", "space", "pause", "pause scrolling, or follow again", _W.DIAGNOSIS, show=80),
    Key("decide", "enter", "decide", "run the read-only test that decides between two explanations", _W.DIAGNOSIS,
        show=82, verb="decide"),
    Key("copy", "c", "copy", "copy the recommended commands to the terminal's clipboard, and to a file", _W.DIAGNOSIS,
        show=78),
    Key("hold", "space", "pause", "pause the log, or follow it again", _W.DETAILS, show=95),
    Key("mark", "v", "mark", "mark the last line; ↑ and ↓ mark more, the mouse any part", _W.DETAILS, show=59),
    Key("copy", "c", "copy", "copy what is marked to the terminal's clipboard, and to a file", _W.DETAILS, show=58),
    Key("reload", "r", "reload", "load the data again", _W.DETAILS, show=94),
    Key("choose", "enter", "details", "peers, range and running operator of the selected region", _W.REGIONS, show=96),
    Key("undo", "x", "revert", "revert the fault; of several, choose one on the dashboard", _W.REGIONS, show=98),
    Key("stop-check", "x", "stop", "end the check: read all its keys, then remove them", _W.CHECK, show=96, fault=True),
    Key("stale-reads", "S", "stale reads", "let followers answer from their own data, which fails the check; and back",
        _W.CHECK, show=95, fault=True),
    Key("scale(-1)", "right_square_bracket,plus", "closer", "less time in a cell", _W.CHECK, show=80),
    Key("scale(1)", "left_square_bracket,minus", "wider", "more time in a cell", _W.CHECK, show=81),
    Key("card", "S", "save card", "save the card as SVG and Markdown", _W.CARD, show=96),
    Key("hold", "space", "pause", "pause the timeline, or follow it again", _W.EVENTS, show=95),
    Key("mark", "v", "mark", "mark the last event; ↑ and ↓ mark more, the mouse any part", _W.EVENTS, show=59),
    Key("copy", "c", "copy", "copy what is marked to the terminal's clipboard, and to a file", _W.EVENTS, show=58),
    Key("choose", "enter", "details", "details of the incident's component", _W.INCIDENTS, show=96),
    Key("acknowledge", "a", "ack", "acknowledge the ticket: somebody works on it", _W.INCIDENTS, show=95),
    Key("hold-ticket", "h", "hold", "hold the ticket: it stays open until a human resolves it", _W.INCIDENTS, show=90),
    Key("resolve", "r", "resolve", "resolve the ticket; it opens again if the problem returns", _W.INCIDENTS, show=91),
    Key("note-ticket", "n", "note", "write a note on the ticket", _W.INCIDENTS, show=92, priority=True),
    Key("postmortem", "p", "post-mortem", "write a draft of the ticket's post-mortem", _W.INCIDENTS, show=80),
    Key("choose", "enter", "run", "run the selected experiment, after a confirmation", _W.EXPERIMENTS,
        show=96),
    Key("confirm", "enter", "confirm rollback", "after the run: confirm in the audit log that all is well again",
        _W.RUN, show=96),
    Key("choose", "enter", "read", "scroll the report's text; esc returns to the list", _W.REPORTS, show=96),
    Key("mark", "m", "mark", "mark a run; two marked ones are compared", _W.REPORTS, show=95),
    Key("reload", "r", "check again", "check all services again", _W.SERVICES, show=95),
    Key("choose", "enter", "open", "open the result in its own screen, or read it here", _W.SEARCH, show=96),
    Key("choose", "enter", "read", "scroll the row's text; esc returns to the list", _W.AUDIT, show=96),
    Key("window(-1)", "left_square_bracket,minus", "shorter", "a shorter window", _W.FIGURES, show=95),
    Key("window(1)", "right_square_bracket,plus", "longer", "a longer window", _W.FIGURES, show=96),
    Key("choose", "enter", "run", "run the selected command as if it had been typed; a fault shows its preview first",
        _W.ADVICE, show=96),
    Key("choose", "enter", "choose", "start the drill; in one, fill in the field or submit", _W.DRILL, show=96),
    Key("next", "space", "hint", "show the next hint, which costs points", _W.DRILL, show=95),
    Key("choose", "enter", "try", "try the selected mode on a simulated cluster, in the background", _W.TRIAL, show=96),
    Key("try-all", "a", "try all", "try all of them, which takes some minutes", _W.TRIAL, show=95),
    Key("other-page", "tab", "other page", "every key and command, and back to the main keys", _W.HELP, show=96),
    Key("other-list", "tab,shift+tab", "other list", "switch to the other list", _W.PAIR, show=93),
    Key("play", "space", "play/pause", "play or pause the record", _W.REPLAY, show=99),
    Key("step(-1)", "left", "−1 s", "one second back", _W.REPLAY, show=97),
    Key("step(1)", "right", "+1 s", "one second forward", _W.REPLAY, show=98),
    Key("step(-10)", "shift+left", "−10 s", "ten seconds back", _W.REPLAY),
    Key("step(10)", "shift+right", "+10 s", "ten seconds forward", _W.REPLAY),
    Key("slower", "left_square_bracket", "slower", "half the speed", _W.REPLAY),
    Key("faster", "right_square_bracket", "faster", "twice the speed", _W.REPLAY, show=90),
    Key("to-start", "home", "start", "to the start of the record", _W.REPLAY),
    Key("to-end", "end", "end", "to the end of the record", _W.REPLAY),
    Key("seek", "", "seek", "go to a time in the record", _W.REPLAY, verb="seek", usage="SECONDS"),
    Key("speed", "", "speed", "play the record at N times its speed", _W.REPLAY, verb="speed", usage="FACTOR"),
    Key("next", "space", "next", "go on to the next chapter", _W.DEMO, show=99, verb="next"),
    Key("previous", "backspace", "back", "the previous chapter again; faults are reverted first", _W.DEMO,
        show=97, verb="previous"),
    Key("answer", "", "answer", "say what you think is wrong, in a drill or when a demo asks", _W.DEMO, verb="answer",
        usage="KIND [COMPONENT]"),
    Key("abort", "escape", "end", "end the demo and revert; the key asks for a second press, the command does not",
        _W.DEMO, show=98, verb="abort-demo"),
    Key("back", "escape", "back", "back to the previous screen", _W.OVER, show=94),
    Key("close", "escape,q", "back", "close without doing anything", _W.DIALOG, show=90),
    Key("accept", "enter", "accept", "do it", _W.DIALOG, show=95),
    Key("less", "left,minus,h", "less", "one step less", _W.DIALOG),
    Key("more", "right,plus,l", "more", "one step more", _W.DIALOG),
    Key("offer", "o", "offer", "in a preview, take the value that is offered", _W.DIALOG),
)  # fmt: skip
# The first key of each action counts, so it is put in last.
_KEYS_BY_ACTION = {key.action.partition("(")[0]: key for key in reversed(KEY_TABLE)}


def list_keys(where: Where) -> tuple[Key, ...]:
    """Return the keys of one place, in the order of the table."""
    return tuple(k for k in KEY_TABLE if k.where is where)


def build_bindings(where: Where) -> list[Binding | tuple[str, str] | tuple[str, str, str]]:
    """Return the Textual bindings of one place."""
    return [
        Binding(k.keys, k.action, k.label, show=False, priority=k.priority, tooltip=k.help, id=f"{where.name}.{k.id}")
        for k in list_keys(where)
        if k.keys
    ]


def apply_keymap(key: Key, keymap: Mapping[str, str]) -> Key:
    """Return the key with the user's own keys (`keymap`: keys by action id); the kill switch also keeps its own."""
    user_keys = keymap.get(key.id)
    if not user_keys:
        return key
    return replace(key, keys=f"{key.keys},{user_keys}" if key.id == "kill" else user_keys)


def build_textual_keymap(keymap: Mapping[str, str]) -> dict[str, str]:
    """Return a user's keymap with the ids of the Textual bindings."""
    return {f"{k.where.name}.{k.id}": apply_keymap(k, keymap).keys for k in KEY_TABLE if k.id in keymap and k.keys}


def list_rebindable_actions() -> tuple[str, ...]:
    """Return the ids of all actions to which a keymap may assign other keys."""
    return tuple(dict.fromkeys(k.id for k in KEY_TABLE if k.keys))


def find_key(action: str) -> Key | None:
    """Return the first key that runs the Textual action of this name, or None."""
    return _KEYS_BY_ACTION.get(action)


def list_command_keys() -> tuple[Key, ...]:
    """Return every action that has a word for the command line."""
    return tuple(k for k in KEY_TABLE if k.verb)
