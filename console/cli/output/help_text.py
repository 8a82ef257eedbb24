"""Click classes that keep `--help` readable."""

import click

MAX_SUMMARY_CHARS = 200


class CommandGroup(click.Group):
    """A group that wraps the summaries of its commands instead of truncating them."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        rows = []
        for name in self.list_commands(ctx):
            command = self.get_command(ctx, name)
            if command is not None and not command.hidden:
                rows.append((name, command.get_short_help_str(MAX_SUMMARY_CHARS)))
        with formatter.section("Commands"):
            formatter.write_dl(rows)


class WholeNumber(click.IntRange):
    """An integer whose range reads `1 to 50` in help and errors, instead of `1<=x<=50`."""

    name = "number"

    def _describe_range(self) -> str:
        return describe_range(self.min, self.max)


def describe_range(lowest: float | None, highest: float | None) -> str:
    """Return an inclusive range in words, or an empty string if it is unbounded."""
    if lowest is not None and highest is not None:
        return f"{lowest:.10g} to {highest:.10g}"
    if lowest is not None:
        return f"{lowest:.10g} or more"
    if highest is not None:
        return f"up to {highest:.10g}"
    return ""
