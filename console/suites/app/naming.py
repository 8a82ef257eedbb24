"""Describes the app under test, and names it as its owner would."""

import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePath
from urllib.parse import urlsplit

from console.settings import ApplicationSettings
from console.util.safe_output import clean_structure

# These start a program, or are subcommands of something that does.
_LAUNCHER = re.compile(
    r"(env|sh|bash|exec|nice|timeout|java|python|node|ruby|php|perl|dotnet|go|cargo|npm|npx|yarn|pnpm|deno|bun|tsx|uv"
    r"|poetry|pipenv|bundle|mvnw?|gradlew?|uvicorn|gunicorn|flask|rails|puma|docker|podman|compose|make|just)[\d.]*"
    r"|(.*:)?(run|start|serve|up|dev|prod|bootRun)(:.*)?"
)
_OPTIONS_WITH_VALUES = frozenset(
    {"-cp", "-classpath", "--class-path", "-p", "--module-path", "--add-opens", "-e", "--env", "-v", "--volume"}
    | {"--network", "-w", "--workers", "-b", "--bind", "-k", "--host", "--port", "-r", "--require", "-S", "-t", "-f"}
)
_GENERIC_NAMES = frozenset(
    {"", "app", "main", "server", "index", "manage", "wsgi", "asgi", "src", "dist", "bin", "cmd"}
)
_FILE_SUFFIX = re.compile(r"(-\d[\w.-]*)?\.(jar|war|py|[cm]?js|ts|rb|ru|php|pl|dll|go|java|sh)$")
_NAME = re.compile(r"[^\W\d][\w.+-]*")


def name_app(application: ApplicationSettings, tables: Sequence[str]) -> str:
    """Return a name that a fix does not change, so it omits options, versions and connection strings."""
    if application.is_simulated:
        return "sample app"
    if application.command:
        return name_program(clean_structure(application.command), Path.cwd().name)
    databases = {table.partition(".")[0] for table in tables} - {"test"}
    if len(databases) == 1:
        return databases.pop()
    if application.url:
        return urlsplit(application.url).netloc.rpartition("@")[2]
    return name_program(shlex.split(clean_structure(application.check)), Path.cwd().name)


def name_program(command: Sequence[str], directory: str) -> str:
    """Return the name of the program that a command runs. A generic name gives way to that of its directory.

    >>> name_program(["java", "-cp", "lib/*:.", "com.acme.Orders", "jdbc:mysql://db/shop"], "work")
    'Orders'
    >>> name_program(["node", "cart/src/index.js"], "work"), name_program(["npm", "start"], "cart")
    ('cart', 'cart')
    """
    for word in _list_operands(command):
        *folders, file = PurePath(word).parts or [""]
        if _LAUNCHER.fullmatch(file) or set(word) & set("={@") or "://" in word or word[:1].isdecimal():
            continue
        stem = _FILE_SUFFIX.sub("", file.partition(":")[0])  # A colon precedes an attribute or an image tag.
        is_qualified = stem == file.partition(":")[0] and not folders  # A Java class or a Python module.
        names = reversed([*folders, *(stem.split(".") if is_qualified else [stem])])
        return next((name for name in names if name.lower() not in _GENERIC_NAMES and _NAME.fullmatch(name)), directory)
    return directory


def _list_operands(command: Sequence[str]) -> Iterator[str]:
    for previous, word in zip(["", *command], command, strict=False):
        if previous == "-c":
            yield from _list_operands(word.rpartition("&&")[2].replace('"', "").replace("'", "").split())
        elif not word.startswith("-") and previous not in _OPTIONS_WITH_VALUES:
            yield word


def describe_command(application: ApplicationSettings) -> str:
    if application.is_simulated:
        return application.url
    return shlex.join(clean_structure(application.command)) or "started outside the console"


def describe_probe(application: ApplicationSettings) -> str:
    if application.is_simulated:
        return "simulated"
    method = application.request or ("POST" if application.data else "GET")
    return str(clean_structure(application.check or f"{method} {application.url}"))
