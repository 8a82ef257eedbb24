"""Runs a kubeconfig credential plugin (`exec`) using the `client.authentication.k8s.io` protocol."""

import asyncio
import base64
import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any

import msgspec

from console.model.platform import PlatformError
from console.util.input import caps
from console.util.input.shapes import read_mapping
from console.util.login_prompts import is_screen_open, show_prompt
from console.util.safe_output import clean_line

from .config import KubeAccess, PluginEntry, decode_document

ATTENDED_TIMEOUT_S = 300.0  # allows time for an interactive login
SILENT_TIMEOUT_S = 45.0  # for a plugin with no prompt output and no terminal
QUIET_WAIT_S = 5.0  # delay before showing a waiting message
POLL_S = 0.02
MAX_SHOWN_BYTES = 64_000
CLUSTER_EXTENSION = "client.authentication.k8s.io/exec"
_MAX_QUOTED_CHARS = 250  # per line of output in an error message
_MIN_SECRET_CHARS = 16  # a single word of this length may be a credential


class PluginResponse(msgspec.Struct, frozen=True, rename="camel"):
    """The `status` field of an ExecCredential response."""

    token: str | None = None
    client_certificate_data: str | None = None
    client_key_data: str | None = None
    expiration_timestamp: datetime | None = None


async def run_plugin(plugin: PluginEntry, access: KubeAccess, authority: bytes) -> PluginResponse:
    """Run the plugin and return its credentials. Raises PlatformError, quoting the plugin's output if there is any."""
    is_interactive = plugin.interactive_mode != "Never" and os.isatty(0) and not is_screen_open()
    spec: dict[str, Any] = {"interactive": is_interactive}
    if plugin.provide_cluster_info:
        spec["cluster"] = _describe_cluster(access, authority)
    exec_info = json.dumps({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec}, default=str)
    plugin_variables = {variable.name: variable.value for variable in plugin.env}
    environment = {**os.environ, **plugin_variables, "KUBERNETES_EXEC_INFO": exec_info}
    command = str(access.user_folder / plugin.command) if "/" in plugin.command else plugin.command

    try:
        if plugin.interactive_mode == "Always" and not is_interactive:
            reason = "the UI is using it; restart the console" if is_screen_open() else "stdin is not a terminal"
            raise ValueError(f"requires a terminal (interactiveMode: Always), and {reason}")
        output = await _run_command([command, *plugin.args], environment, is_interactive=is_interactive)
        return _parse_response(output, plugin.api_version)
    except OSError as error:
        hint = f"; {' '.join(plugin.install_hint.split())}" if plugin.install_hint else ""
        failure = f"cannot be run: {error.strerror}{hint}"
    except ValueError as error:
        failure = str(error)
    raise PlatformError(f"the kubeconfig plugin {clean_line(plugin.command)} {clean_line(failure, 600)}")


def _describe_cluster(access: KubeAccess, authority: bytes) -> dict[str, Any]:
    cluster = access.cluster
    fields = {
        "server": cluster.server,
        "tls-server-name": cluster.tls_server_name,
        "insecure-skip-tls-verify": cluster.insecure_skip_tls_verify,
        "certificate-authority-data": base64.b64encode(authority).decode(),
        "proxy-url": cluster.proxy_url,
        "disable-compression": cluster.disable_compression,
    }
    description: dict[str, Any] = {name: value for name, value in fields.items() if value}
    configs = [entry.extension for entry in cluster.extensions if entry.name == CLUSTER_EXTENSION]
    description["config"] = configs[0] if configs else None
    return description


async def _run_command(words: list[str], environment: dict[str, str], *, is_interactive: bool) -> bytes:
    """Run a command and return its stdout, showing its stderr as it arrives. Raises OSError or ValueError.

    This waits for the process to exit rather than for EOF, because a browser that it opened may inherit the pipes.
    """
    is_tty = os.isatty(0) or os.isatty(2)
    has_terminal = is_tty and not is_screen_open()
    output = bytearray()
    prompts = bytearray()

    def show(piece: bytes) -> None:
        if len(prompts) < MAX_SHOWN_BYTES:
            prompts.extend(piece)
            show_prompt(piece.decode("utf-8", "replace"))

    with _start_process(words, environment, is_interactive, has_terminal) as process:
        started_at = time.monotonic()
        has_shown_waiting = False
        while True:
            exit_code = process.poll()  # before reading, so that the last output is not lost
            _read_available(process.stdout, output.extend)
            _read_available(process.stderr, show)
            if len(output) > caps.KUBECONFIG.most_bytes:
                raise ValueError(f"printed more than {caps.KUBECONFIG.most_bytes} bytes")
            if exit_code is not None:
                break

            waited_s = time.monotonic() - started_at
            is_attended = bool(prompts) or has_terminal or is_screen_open()
            limit_s = ATTENDED_TIMEOUT_S if is_attended else SILENT_TIMEOUT_S
            if waited_s > limit_s:
                raise ValueError(f"returned no credentials within {limit_s:g}s")
            if waited_s > QUIET_WAIT_S and not prompts and not has_shown_waiting:
                has_shown_waiting = True
                show_prompt(f"waiting for the kubeconfig plugin {words[0]}\n")
            await asyncio.sleep(POLL_S)
    if exit_code:
        raise ValueError(f"failed with exit code {exit_code}{_quote_output(prompts or output)}")
    return bytes(output)


@contextlib.contextmanager
def _start_process(
    words: list[str], environment: dict[str, str], is_interactive: bool, has_terminal: bool
) -> Iterator[subprocess.Popen[bytes]]:
    """Start the plugin, and kill it if it is still running when the block exits.

    Without a terminal, it runs in a new session so that it cannot open /dev/tty.
    """
    with subprocess.Popen(
        words,
        env=environment,
        stdin=None if is_interactive else subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=not has_terminal,
    ) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                kill = os.kill if has_terminal else os.killpg  # Without a terminal, it has its own process group.
                kill(process.pid, signal.SIGKILL)


def _read_available(pipe: Any, on_data: Callable[[bytes], None]) -> None:
    os.set_blocking(pipe.fileno(), False)
    with contextlib.suppress(BlockingIOError):
        if piece := os.read(pipe.fileno(), caps.KUBECONFIG.most_bytes):
            on_data(piece)


def _quote_output(output: bytes | bytearray) -> str:
    """Return the first and last readable output lines for an error message, skipping any that may be credentials."""
    before_json, _, _ = output.decode("utf-8", "replace").partition('{"')
    lines = [line.strip() for line in before_json.splitlines()]
    safe_lines = [line[:_MAX_QUOTED_CHARS] for line in lines if _is_safe_to_quote(line)]
    if not safe_lines:
        return ""
    first = safe_lines[0]
    last = safe_lines[-1]
    return f": {first}" if first == last else f": {first} … {last}"


def _is_safe_to_quote(line: str) -> bool:
    """Return whether a line is a message, as opposed to a blank line, a JSON fragment or a possible token."""
    if not line or line.startswith(("{", "}", '"')):
        return False
    return " " in line or len(line) < _MIN_SECRET_CHARS


def _parse_response(output: bytes, version: str) -> PluginResponse:
    """Return the credentials in a plugin's output, which is JSON or YAML. Raises ValueError."""
    try:
        response = read_mapping(decode_document(output.decode("utf-8-sig")))
    except ValueError:
        response = {}
    if response.get("kind") != "ExecCredential":
        raise ValueError(f"printed no ExecCredential object{_quote_output(output)}")
    if response.get("apiVersion") != version:
        raise ValueError(f"returned apiVersion {response.get('apiVersion')}, but the kubeconfig has {version}")
    try:
        status = msgspec.convert(response.get("status") or {}, PluginResponse)
    except msgspec.ValidationError as error:
        raise ValueError(f"returned an invalid status: {str(error).replace('`$.', '`')}") from error
    if bool(status.client_certificate_data) != bool(status.client_key_data):
        raise ValueError("returned only one of clientCertificateData and clientKeyData")
    token = (status.token or "").strip()
    if not token and not status.client_key_data:
        raise ValueError("returned neither a token nor a certificate")
    return status
