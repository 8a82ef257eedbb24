"""The options of a test's shell command, from which the commands in its result are built."""

import shlex

from msgspec import Struct

from console.model.results.checklist import Checklist
from console.util.structs import replace


class ShellOptions(Struct, frozen=True, kw_only=True):
    """Command-line words, with secrets redacted."""

    cluster: tuple[str, ...] = ()  # These select the cluster.
    platform: tuple[str, ...] = ()  # The part of `cluster` that `doctor` accepts.
    test: tuple[str, ...] = ()  # The remaining options, except for `--only`.
    app: tuple[str, ...] = ()  # These describe the app. They come last, because they may end with its command.
    only: tuple[str, ...] = ()  # The selected scenarios. Empty for all.

    def report_change(self, change: str) -> ShellOptions:
        """Return the options of a rerun after a fix that the console cannot see."""
        return replace(self, test=(*self.test, "--change", change))

    def select_failures(self, checklist: Checklist) -> ShellOptions:
        """Return the options that repeat the scenarios that did not pass, in the same location."""
        return replace(self.select_location(checklist.rerun_location), only=checklist.list_failures() or self.only)

    def select_location(self, name: str) -> ShellOptions:
        return replace(self, test=(*self.test, "--location", name)) if name and "--location" not in self.test else self

    def format_command(self, command: str) -> str:
        """Return a command such as `cluster test` with these options."""
        selection = ["--only", ",".join(self.only)] if self.only else []
        words = (*self.cluster, *selection, *self.test, *self.app)
        return f"chaos-console {command} {' '.join(map(_quote, words))}".rstrip()

    def complete_commands(self, text: str, record: str) -> str:
        """Add the cluster or the recording to the commands that a text names without arguments."""
        arguments = {"status": self.cluster, "spof": self.cluster, "doctor": self.platform, "replay": (record,)}
        for command, words in arguments.items():
            complete = shlex.join(["chaos-console", command, *filter(None, words)])
            text = text.replace(f"`chaos-console {command}`", f"`{complete}`")
        return text


def _quote(word: str) -> str:
    """Quote a word for a shell. Double quotes keep a nested command readable, if nothing in it would be expanded."""
    return f'"{word}"' if "'" in word and not set(word) & set('"$`!\\') else shlex.quote(word)
