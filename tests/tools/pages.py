"""Regenerates the reference docs from the code: `python -m tests.tools.pages`. A test detects outdated pages."""

import re
from collections.abc import Callable, Iterator
from itertools import groupby
from pathlib import Path

from console.faults.apply import MAX_PENDING_CALL_S
from console.faults.revert.next_step import PERIOD_S, SLOW_PERIOD_S, STUCK_PERIOD_S
from console.model.fault import Fault
from console.session.game_master import GAME_MASTER_SPEC
from console.suites.app.drivers import DRIVER_FIXES, READ_TIMEOUT_S
from console.ui.keys import KEY_TABLE, Key, Where, list_keys
from tests.faults.fixtures import ALL_KINDS, PLATFORMS

DOCS_FOLDER = Path(__file__).resolve().parents[2] / "docs"


KEYS_INTRODUCTION = """# Keybindings

Press `?` for the current screen's main keys, then `tab` for all of them.

## Main keys

| Key | Action |
| --- | --- |
{main_keys}

With a Russian, Ukrainian, Greek, Hebrew, Arabic, Korean or Thai layout, press the key in the US position. If `q` does
not quit, press `ctrl+q`.

## Remap a key

The lists below give each key's action name in parentheses. Assign your keys to it in the
[config file](configuration.md). `ctrl+r` is always the kill switch.

```toml
[screen.keys]
diagnose = "d,f5"
"pane(1)" = "f2"
```

Keys that share a name on one screen differ in an argument: the pane number, or the seconds of a `step`, as in
`step(-10)`. Otherwise, it is `-1` for previous, left, shorter or zoom in, and `1` for the opposite.
Many names are also commands, such as `:diagnose`.
"""
MAIN_ACTIONS = {
    "help": "Show the keys of this screen",
    "quit-soft": "Revert your faults and quit",
    "kill": "Kill switch: revert all your faults and disarm",
    "down": "Select the next server or row",
    "choose": "Open its details",
    "back": "Go back",
    "inject": "Inject a fault",
    "undo": "Revert the active fault",
    "load": "Start or stop the workload",
    "tasks": "Run a test, a demo or tuning",
    "zoom": "Toggle full screen for a pane",
    "command": "Enter a command, with completion",
}
# The scopes whose keys are described in full. The footer of any other scope shows what its keys do.
DESCRIBED_SCOPES = (Where.DASHBOARD, Where.SCREEN, Where.APP, Where.LIST, Where.DIALOG, Where.DEMO, Where.REPLAY)
OTHER_KEYS_INTRODUCTION = """## Other screens

Each of these shows its keys in the footer. To remap one, use the name below. Any other `enter` is `choose`.
"""


def build_keys_page() -> str:
    """Return the keybindings page: the main keys, the keys of the main screens, and the other action names."""
    rows = []
    for action, text in MAIN_ACTIONS.items():
        key = next(key for key in KEY_TABLE if key.id == action)
        rows.append(f"| `{key.first_key}` | {text} |")
    lines = [KEYS_INTRODUCTION.format(main_keys="\n".join(rows))]

    for where in DESCRIBED_SCOPES:
        items = [f"- `{key.key_text}`: {key.help} ({_format_names(key)})" for key in list_keys(where) if key.keys]
        lines += [f"## {where.value}", "", *items, ""]

    lines.append(OTHER_KEYS_INTRODUCTION)
    for where in Where:
        keys = [key for key in list_keys(where) if key.id != "choose" or key.verb]
        if keys and where not in DESCRIBED_SCOPES:
            names = ", ".join(f"`{key.first_key}` ({_format_names(key)})" for key in keys)
            lines.append(f"- {where.value}: {names}")

    commands = [f"- `:{key.command_text}`: {key.help}" for key in KEY_TABLE if key.verb and not key.keys]
    return "\n".join([*lines, "", "## Commands without a key", "", *commands, ""])


def _format_names(key: Key) -> str:
    """Return a key's action name, and its command if the name does not already spell it."""
    name = key.id.partition("(")[0]
    has_own_command = key.verb and (key.usage or key.verb != name)
    return f"`{name}`, `:{key.command_text}`" if has_own_command else f"`{name}`"


FAULTS_INTRODUCTION = """# Faults

Select a server and press `f`, or pass a fault type and a [target](commands.md#targets) to `inject`:

```sh
chaos-console inject latency tikv1 delay=200 --for 30s --watch   # add --sim to use the simulator
chaos-console inject pause pd-leader --for 30s --watch           # freeze the PD leader, as if it hung
```

Unless noted, a fault lasts 300s and can target any server. Parameters are listed with their default and range.
`chaos-console faults` shows which types your platform supports. `--dry-run` previews a fault and its client impact.

`--watch` prints the timeline and the client impact. With a [SQL login](sql-outages.md#logins), it lists each app:

```text
impact on orders: stalled 19s
impact on catalog: stalled 10s
impact on billing: unaffected
```

With TiDB, it first measures a baseline for 10 to 20s, and afterward waits up to 20s for clients to recover. It does not
count requests that hang on a paused TiDB server; use `app test` for those. It can also miss the cause of a gray
failure, which needs the longer baselines of an open dashboard.
"""
FAULTS_REQUIREMENTS = """## Engine and kernel requirements

- In Docker, most network, disk and stress faults run in a helper container in the target's network namespace. `up` or
  `chaos-console dev nettools` builds its image from a digest-pinned base. Images are never pulled during a fault.
- `memory` requires an existing container memory limit, because Docker cannot remove a limit once it is set.
- `latency` and `reorder` use netem, or an NFQUEUE fallback limited to about 2,000 packets/s.
- `duplicate` and `corrupt` require netem.
- `disk-hang` and `disk-error` require strace in the helper image or on the host. `disk-hang` blocks syncs but not
  plain writes, and slows all other system calls.
- `long-absence` reconfigures the other stores through their status ports. It requires writes to trigger snapshots.
- `scale-out` is refused if the cluster has a Tombstone store or uses encryption at rest. In Docker, it is also refused
  with TLS or multiple engines, and the new store is monitored only through PD and cannot be partitioned from other
  stores.
- `cpu-stress` and `disk-slow` are unavailable on rootless engines and on Podman under systemd.
"""


def build_faults_page() -> str:
    """Return the faults page, with fault types grouped by family."""
    elsewhere = {n: k for platform in PLATFORMS.values() for n, k in platform.kinds.items() if n not in ALL_KINDS}
    specs = [*sorted((k.spec for k in (ALL_KINDS | elsewhere).values()), key=_get_family_order), GAME_MASTER_SPEC]
    families = {family: [*group] for family, group in groupby(specs, key=lambda s: s.family)}
    lines = [FAULTS_INTRODUCTION]
    for family, group in families.items():
        lines += [f"## {family}", ""]
        for spec in group:
            lines += list(_format_fault(spec))
    return "\n".join([*lines, FAULTS_REQUIREMENTS])


def _get_family_order(spec: Fault) -> int:
    families = list(dict.fromkeys(k.spec.family for k in ALL_KINDS.values()))
    return families.index(spec.family)


def _format_fault(spec: Fault) -> Iterator[str]:
    yield f"### `{spec.kind}`"
    yield ""
    targets = " or ".join(spec.target_words).replace("store or pd or other server", "any server")
    effect = spec.help
    if own_target := re.search(r" Target: (.*?)\.(?= |$)", effect):
        effect = effect.replace(own_target[0], "")
        targets = re.sub(r"[\w:]+~[\w:]+", r"`\g<0>`", own_target[1])  # Markdown strikes out text between tildes.
    yield effect
    yield ""
    yield f"- **Symptoms:** {spec.signature}"
    if targets != "any server":
        yield f"- **Target:** {targets}"
    if spec.default_duration_s != 300:
        yield f"- **Duration:** {spec.default_duration_s:g}s"
    for p in spec.params:
        unit = f" {p.unit}" if p.unit else ""
        yield f"- `{p.name}={p.default:g}`{unit} ({p.low:,.10g} to {p.high:,.10g}): {p.help}"
    yield ""


INJECTION_STATES = f"""
Each state is journaled before the step runs, so any process can revert the fault after a crash.

```text
intent ───► applying ───► applied ───► verified
  │             │            │            │
  │             └────────────┴─────┬──────┘     ┌──► reverted, gone-with-target, forgotten: ended
  │                                ▼            │
  │                            reverting ───────┼──► watched: reverted, but the call may still apply
  │                                             │
  └──► reverted: nothing was changed            └──► partial, failed: stuck
```

| Injection | Next step | Period |
| --- | --- | --- |
| Expired, or its console has exited | Revert it. On expiry, its owner has a head start of one period. | None |
| `verified` | Clean up if it was undone externally, as by `docker start`. | {PERIOD_S:g}s |
| `reverting` | Repeat the revert. An unreachable platform keeps it in this state. | {PERIOD_S:g}s |
| `watched` | Revert again if a check fails, and once the call can no longer arrive. | {PERIOD_S:g}s |
| `failed` | The platform rejected the undo. Repeat it, or finish if the target is healthy. | {STUCK_PERIOD_S:g}s |
| `partial` | Revert again, but only while the target is running. | {STUCK_PERIOD_S:g}s |
| Ended, with a marker left | Delete the marker. | {PERIOD_S:g}s |

A period starts when the previous step ends. After an hour of repeats, it is {SLOW_PERIOD_S:g}s. Once the platform has
accepted an undo, no retry starts or resumes the target, which may be crashing or have someone else's fault. Nor is the
failed rebuild of a scratch lab repeated. Another `revert` always repeats the undo.

An unanswered call can take effect up to {MAX_PENDING_CALL_S:g}s later, plus a shutdown's grace period. That wait
restarts whenever the platform is unreachable, because TCP delivers the call when the link returns. If the call is a
graceful shutdown, the revert is PARTIAL until then.

A revert can start in any state. `InjectionEvent` in `console/model/fault.py` lists the allowed transitions.
"""


def _replace_sections(name: str, sections: dict[str, list[str]]) -> str:
    """Return a handwritten page with the given sections regenerated."""
    page = (DOCS_FOLDER / name).read_text()
    for heading, lines in sections.items():
        text = f"## {heading}\n\n" + "\n".join(lines).strip() + "\n\n"
        page, count = re.subn(rf"(?ms)^## {heading}\n.*?(?=^## )", lambda _, text=text: text, page)
        assert count == 1, f"{name} must have one section {heading!r}"
    return page


def build_reverts_page() -> str:
    """Return the reverts page with the current injection timings."""
    return _replace_sections("internals/reverts.md", {"Injection states": [INJECTION_STATES]})


DRIVERS_INTRODUCTION = f"""
These {READ_TIMEOUT_S}s timeouts end a hang, but outlast a store failover. Raise them if a query takes longer.
Each fix is [tested](../findings.md#sql-connection-pools) with an [example](../examples/README.md#sql-banks).

For these drivers, append the parameters to the URL or DSN of the pool that serves requests, after `?` or `&`. Run
migrations with the original URL.

| Driver | Parameters |
| --- | --- |"""


def build_applications_page() -> str:
    """Return the applications page with the current driver fixes. Code follows the table, which cannot indent it."""
    rows, snippets = [], []
    for driver, fix in DRIVER_FIXES.items():
        if "\n" in fix.timeouts:
            snippets += ["", f"For {driver}, {fix.where}.", fix.migrations, "", "```text", fix.timeouts, "```"]
        else:
            rows.append(f"| {driver} | `{fix.timeouts}` |")
    sections = {"Driver timeouts": [DRIVERS_INTRODUCTION, *rows, *snippets]}
    return _replace_sections("reference/applications.md", sections)


PAGES: dict[str, Callable[[], str]] = {
    "reference/keybindings.md": build_keys_page,
    "reference/faults.md": build_faults_page,
    "reference/applications.md": build_applications_page,
    "internals/reverts.md": build_reverts_page,
}

if __name__ == "__main__":
    for name, page in PAGES.items():
        (DOCS_FOLDER / name).write_text(page())
