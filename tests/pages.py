"""`python -m tests.pages`: pages of the manual that are written from the code; a test compares them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from itertools import groupby
from pathlib import Path

import click

from console.cli.common import cluster_options
from console.cli.main import COMMANDS_BY_SECTION, cli
from console.faults.apply import MAX_LANDING_S
from console.faults.revert_procedure import END_PERIOD_S
from console.faults.watchdog import CHECK_INTERVAL_S
from console.model.fault import Fault, InjectionEvent
from console.session.game_master import GAME_MASTER_SPEC
from console.ui.keys import KEY_TABLE, Key, list_keys
from tests.faults.fixtures import ALL_KINDS, PLATFORMS

DOCS_FOLDER = Path(__file__).resolve().parents[1] / "docs"


KEYS_INTRODUCTION = """# Keys

`?` lists the main keys of the present screen, and `tab` then all of them. In brackets stand the name of the action,
for `[screen.keys]` in the [settings](settings.md), and its command. The kill switch always keeps `ctrl+r`.
"""


def build_keys_page() -> str:
    """Every key, by the place where it works."""
    lines = [KEYS_INTRODUCTION]
    for where in dict.fromkeys(k.where for k in KEY_TABLE):
        lines += [f"## {where.value}", "", *(_format_key(k) for k in list_keys(where) if k.keys or k.verb), ""]
    return "\n".join(lines)


def _format_key(key: Key) -> str:
    command = f":{key.verb} {key.usage}".strip()
    if not key.keys:
        return f"- `{command}`: {key.help} (`{key.id}`)"
    return f"- `{key.key_text}`: {key.help} (`{key.id}`{f', `{command}`' if key.verb else ''})"


FAULTS_INTRODUCTION = """# Faults

To break a server, press `f` on it and choose a fault, or name the kind and the target in a shell:

```
chaos-console inject latency tikv1 delay=200 --for 30s --watch   # add --sim to try it on a simulated cluster
chaos-console inject pause pd-leader --for 30s --watch           # PD's leader freezes, as if it hung
```

A fault lasts 300 s and works on every server, unless its entry says otherwise. `chaos-console faults` shows
which kinds work on your engine and kernel, and why the others do not. [Commands](commands.md#targets) explains targets.

The preview (`inject --dry-run`) warns if a parameter's value will have no effect, and offers a better value.
The warning is an estimate, and needs the statistics of a Docker engine.
"""
FAULTS_REQUIREMENTS = """## What faults need from the engine and the kernel

- In Docker, most network, disk and stress faults run in a helper container in the target's network namespace.
  `up` or `chaos-console dev nettools` builds its image on the engine, from a base image pinned by digest.
  The console never pulls an image while a fault is active.
- `latency` and `reorder` use netem. If the kernel has none, they use NFQUEUE and a program that delays packets, which
  manages about 2,000 packets/s.
- `duplicate` and `corrupt` need netem.
- `disk-hang` and `disk-error` need strace, in the helper image or on the host. `disk-hang` holds up the server's
  syncs but not its plain writes, and slows every other system call.
- `long-absence` changes the other stores through their status ports. It needs writes: an idle region gets no snapshot.
- `scale-out` is refused while PD has a tombstone, with encryption at rest, and in Docker with TLS or several engines.
  In Docker the new store runs in a helper container: the console shows it as PD reports it, and cannot cut it off
  from another store.
- `cpu-stress` and `disk-slow` are refused on a rootless engine, and on Podman under systemd.
"""


def build_faults_page() -> str:
    """Every fault kind."""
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
    targets = " or ".join(spec.target_words)
    own_target = "" if targets == "store or pd or other server" else f" Target: {targets}."
    own_duration = "" if spec.default_duration_s == 300 else f" Duration: {spec.default_duration_s:g} s."
    yield f"{spec.help} Signs: {spec.signature}.{own_target}{own_duration}".strip()
    yield ""
    for p in spec.params:
        unit = f" {p.unit}" if p.unit else ""
        yield f"- `{p.name}={p.default:g}`{unit} ({p.low:,.10g} to {p.high:,.10g}): {p.help}"
    yield from [""] * bool(spec.params)


INJECTION_STATES_INTRODUCTION = f"""# States of an injection

The journal has each state before its step is taken, so that any process can revert the fault after a crash.

```text
intent ───► applying ───► applied ───► verified
  │             │            │            │
  │             └────────────┴─────┬──────┘     ┌──► reverted, gone-with-target: ended
  │                                ▼            │
  │                            reverting ───────┼──► watched: reverted, but the call may still land
  │                                             │
  └──► reverted: nothing was changed            └──► partial, failed: stuck
```

- An engine call **lands** if it takes effect although the engine never answered it, at most {MAX_LANDING_S:g} s later.
- A **watched** fault is checked every {CHECK_INTERVAL_S:g} s until then, and reverted again if its call has landed.
- A **stuck** injection needs a human, and blocks new injections until a revert succeeds or its container is removed.
- A fault **ends early** if something else undoes it: `docker start`, a restart of the container that held it, a deleted
  object of Chaos Mesh, a removed scheduler. Its console or the watchdog looks every {END_PERIOD_S:g} s,
  clears up what is left, and says why.

The journal allows these events and no others. A revert may begin in any state, and its result is always stored.
"""


INJECTION_STATES_REVERTS = """## Reverts that need more

In Docker a helper container holds most network, disk and stress faults: it ends the fault when its time is up, and a
revert is carried out inside it. So the revert needs no new container, which an engine with a slow or full disk could
not start. The console starts a new helper only if somebody has killed the old one; during `disk-slow` that can take
minutes.

PD's reaction can outlast a fault: if PD found a store slow, it keeps all leaders away from that store for 30 minutes or
more. The revert waits up to 18 s for the store's slow score to fall, then removes `evict-slow-store-scheduler` and adds
it again with the settings in the journal; leaders return once the score is below 80. If the score stays at 100, or the
eviction is older than the fault, the result names the store, the time, and the commands to end it sooner (`remains` in
`revert --json`).

The revert of `scale-out` is PD's orderly removal, never a forced one. The new store runs until PD calls it a tombstone.
If that takes more than 65 s, the result is PARTIAL and says how many replicas are left; an open console or the watchdog
goes on until the store is gone. If the journal was lost, the console still finds such a store in Docker, and takes it
out of PD in the same way. With `--local` you must then take the store out by hand: its folder is
`chaos-console-store-ID`, beside the target's data. The revert knows the new store by its label
`chaos-console-injection`, and leaves any other store at that address alone. Under PD's `strictly-match-label` the store
gets no such label; then its address and the time of its start must both match.
"""


def build_injection_states_page() -> str:
    """The events of an injection, as the journal allows them."""
    lines = [INJECTION_STATES_INTRODUCTION]
    for by, events in groupby(InjectionEvent, key=lambda e: e.by):
        lines += [f"Caused by {by}:", ""]
        for event in events:
            before = f"`{event.before.value}` to " if event.before is not None else ""
            lines.append(f"- {before}`{event.after.value}`: {event.meaning}")
        lines.append("")
    return "\n".join([*lines, INJECTION_STATES_REVERTS])


def build_commands_page() -> str:
    """The page as it is, with the options that choose a cluster and the names of the commands."""
    page, context = (DOCS_FOLDER / "commands.md").read_text(), click.Context(cli)
    options = [o.get_help_record(context) for o in click.command("any")(cluster_options(lambda: None)).params]
    tables = {
        "Choosing the cluster": [f"- `{name}`: {text.partition('  [')[0]}" for name, text in options],
        "Every command": [f"- {title}: `{'`, `'.join(names)}`" for title, names in COMMANDS_BY_SECTION.items()],
    }
    for heading, lines in tables.items():
        text = f"## {heading}\n\n" + "\n".join(lines).strip() + "\n\n"
        page = re.sub(rf"## {heading}\n.*?(?=^## )", lambda _, text=text: text, page, flags=re.DOTALL | re.MULTILINE)
    return page


PAGES: dict[str, Callable[[], str]] = {
    "keys.md": build_keys_page,
    "commands.md": build_commands_page,
    "faults.md": build_faults_page,
    "injection-states.md": build_injection_states_page,
}

if __name__ == "__main__":
    for name, page in PAGES.items():
        (DOCS_FOLDER / name).write_text(page())
