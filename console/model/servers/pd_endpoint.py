"""Describes how the user's shell can reach PD, which may differ from how the console does."""

from msgspec import Struct


class PdEndpoint(Struct, frozen=True):
    """The parts of a `curl` command that are the same for every request to one PD member.

    The default is for a cluster that no shell can reach, such as a replayed one. Its commands use `$PD_URL`.
    """

    url: str = ""  # the member's base URL
    curl: tuple[str, ...] = ("curl",)  # the command and its connection options
