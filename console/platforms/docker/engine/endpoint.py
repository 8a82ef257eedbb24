"""Resolves engine endpoints from an argument, the environment, the Docker CLI context, or the default socket.

An *address* is the value of `--docker-host`. It is either the URL of one engine, or a list of engines such as
`a=ssh://root@one b=two`. Each entry of a list maps a short *host* name to a URL or a Docker context.
"""

import os
import re
import ssl
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct

from console.tikv.tls import build_client_context
from console.util.input import caps, json_text, text_file
from console.util.input.shapes import read_mapping
from console.util.own_process import expand_socket_url
from console.util.secrets import register_credentials
from console.util.structs import replace

from .errors import EngineError
lazy from .sdk import ContextAPI, DockerException

_DEFAULT_SOURCE = "default socket"  # the `EngineEndpoint.source` if nothing selects an engine
DEFAULT_URL = "unix:///var/run/docker.sock"
DESKTOP_SOCKET = ".docker/run/docker.sock"  # relative to the home directory; the /var/run symlink is optional
UNIX_SCHEMES = ("unix", "http+unix")
DEADLINE_S = 5.0
MAX_DEADLINE_S = 60.0
DEADLINE_VARIABLE = "DOCKER_CLIENT_TIMEOUT"  # also read by Compose and other SDK clients
TIMEOUT_HINT = f" (for a slow engine, raise {DEADLINE_VARIABLE})"
_MAX_DEADLINE_DIGITS = 9


class EngineTls(Struct, frozen=True):
    cert: tuple[str, str] | None = None  # the client's certificate and key
    ca: str | None = None  # None to use the system CAs
    verify: bool = True

    def build_context(self) -> ssl.SSLContext:
        """Return a TLS context with these certificates. Raises OSError if they cannot be loaded."""
        context = build_client_context(cafile=self.ca if self.verify else None)
        if not self.verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if self.cert:
            context.load_cert_chain(*self.cert)
        return context


class EngineEndpoint(Struct, frozen=True):
    url: str
    source: str  # where the URL comes from, for messages, such as "DOCKER_HOST" or "context colima"
    remote: bool = False  # its published ports are on another machine
    tls: EngineTls | None = None
    deadline_s: float = DEADLINE_S  # per request
    host: str = ""  # its name in a list of engines, as in `InstanceFacts.host`; empty for a single engine
    is_current_context: bool = False  # taken from the docker CLI's config file
    timeout_hint: str = TIMEOUT_HINT  # appended to timeout errors

    @property
    def label(self) -> str:
        """The name of the engine in messages."""
        return f"the engine on {self.host}" if self.host else "the engine"

    @property
    def is_configured(self) -> bool:
        """Whether the URL comes from an argument, the environment or a context, instead of being the default."""
        return self.source != _DEFAULT_SOURCE

    @property
    def is_explicit(self) -> bool:
        """Whether the user requested this engine, in which case the console must not fall back to the simulator.

        This is `is_configured`, except that a local current context does not count: Docker Desktop, Colima and rootless
        Docker set one automatically.
        """
        is_local_current_context = self.is_current_context and bool(self.socket_path)
        return self.is_configured and not is_local_current_context

    @property
    def socket_path(self) -> str:
        """The path of the engine's Unix socket, or an empty string for other transports."""
        scheme, _, path = self.url.partition("://")
        return path if scheme in UNIX_SCHEMES else ""


_HOST_ENTRY = re.compile(r"(?P<host>[A-Za-z0-9][\w.-]{0,30})=(?P<url_or_context>\S+)", re.ASCII)


def find_endpoints(address: str | None = None) -> tuple[EngineEndpoint, ...]:
    """Return the endpoints of all engines in an address. Raises EngineError."""
    words = (address or "").split()
    entry_matches = [_HOST_ENTRY.fullmatch(word) for word in words]
    if not any(entry_matches):
        return (find_endpoint(address),)
    endpoints: dict[str, EngineEndpoint] = {}
    for word, match in zip(words, entry_matches, strict=True):
        if match is None:
            raise EngineError(f"{word[:80]!r} must have the form NAME=CONTEXT or NAME=ADDRESS, with a short plain name")
        host = match["host"]
        url_or_context = match["url_or_context"]
        if host in endpoints:
            raise EngineError(f"duplicate engine name {host}")
        endpoint = find_endpoint(url_or_context) if "://" in url_or_context else _find_in_context(url_or_context)
        endpoints[host] = replace(endpoint, host=host, source=f"engine {host}", deadline_s=_read_deadline())
    return tuple(endpoints.values())


def format_addresses(endpoints: Iterable[EngineEndpoint]) -> str:
    """Format endpoints as an address that `find_endpoints` can parse."""
    words = []
    for endpoint in endpoints:
        words.append(f"{endpoint.host}={endpoint.url}" if endpoint.host else endpoint.url)
    return " ".join(words)


def find_endpoint(url: str | None = None) -> EngineEndpoint:
    """Return the engine that the Docker CLI would use. Raises EngineError for an invalid context or timeout.

    If the URL matches a context, that context's certificates are used, so that a process that only knows the URL
    can also connect.
    """
    return replace(_resolve_endpoint(url), deadline_s=_read_deadline())


def _read_deadline() -> float:
    given_value = os.environ.get(DEADLINE_VARIABLE, "").strip()
    if not given_value:
        return DEADLINE_S
    is_whole_number = given_value.isascii() and given_value.isdecimal()
    digits = given_value[:_MAX_DEADLINE_DIGITS]
    if not is_whole_number or int(digits) == 0:
        raise EngineError(f"{DEADLINE_VARIABLE} must be a whole number of seconds, 1 or more, not {given_value[:40]!r}")
    return min(float(digits), MAX_DEADLINE_S)


def _resolve_endpoint(url: str | None) -> EngineEndpoint:
    """Return the endpoint from the first source that specifies one.

    The order is `url`, DOCKER_HOST, DOCKER_CONTEXT, the current context, and then the default.
    """
    if url:
        register_credentials(url)
        return EngineEndpoint(expand_socket_url(url), "--docker-host", _is_remote(url), _find_tls(url))
    if environment_url := os.environ.get("DOCKER_HOST"):
        return EngineEndpoint(environment_url, "DOCKER_HOST", _is_remote(environment_url), _find_tls(environment_url))
    context_name = os.environ.get("DOCKER_CONTEXT")
    endpoint = _build_context_endpoint(_read_context(context_name))
    return replace(endpoint, is_current_context=endpoint.is_configured and not context_name)


def _find_in_context(name: str) -> EngineEndpoint:
    return _build_context_endpoint(None if name == "default" else _read_context(name))


def _build_context_endpoint(context: Any) -> EngineEndpoint:
    if context is not None and context.Host and context.Name != "default":
        url = str(context.Host)
        tls = _read_context_tls(context)
        if tls is not None and url.startswith("http://"):  # the SDK does this if the context skips verification
            url = url.replace("http://", "https://", 1)
        return EngineEndpoint(url, f"context {context.Name}", _is_remote(url), tls)
    return EngineEndpoint(_find_default_url(), _DEFAULT_SOURCE)


def _find_default_url() -> str:
    desktop_socket = os.path.expanduser(f"~/{DESKTOP_SOCKET}")
    if not os.path.exists(DEFAULT_URL.removeprefix("unix://")) and os.path.exists(desktop_socket):
        return f"unix://{desktop_socket}"
    return DEFAULT_URL


def _read_context(name: str | None) -> Any:
    """Return the SDK's context with this name, or the current one. Returns None for the default context."""
    if (name or _read_current_context_name()) == "default":
        return None

    try:
        context = ContextAPI.get_context(name) if name else ContextAPI.get_current_context()
    except (DockerException, OSError, ValueError) as error:
        raise EngineError(f"failed to read docker context {name or 'current'}: {error}") from error
    if name and context is None:
        raise EngineError(f"docker context {name!r} does not exist")
    return context


def _read_current_context_name() -> str:
    """Return the Docker CLI's current context. Reading it directly avoids importing the SDK in most cases."""
    return str(read_cli_config().get("currentContext") or "default")


def read_cli_config() -> Mapping[str, Any]:
    """Return the Docker CLI's config file. Like the CLI, treat a missing or invalid file as empty."""
    try:
        content = text_file.read_file(get_config_folder() / "config.json", caps.OWN_FILE)
        return read_mapping(json_text.decode_json(content, caps.OWN_FILE))
    except OSError, ValueError:
        return {}


def _read_context_tls(context: Any) -> EngineTls | None:
    """Return a context's certificates, or None if it has none.

    The SDK requires all three files, but a context may have only a CA or only a certificate and key (`docker context
    create --docker host=...,ca=...`).
    """
    folder = Path(str(context.tls_path or "")) / "docker"
    if not folder.is_dir():
        return None
    files = {path.stem: str(path) for path in sorted(folder.glob("*.pem"))}
    client_cert = None
    if "cert" in files and "key" in files:
        client_cert = (files["cert"], files["key"])
    if client_cert is None and "ca" not in files:
        return None
    skips_verification = bool(context.endpoints.get("docker", {}).get("SkipTLSVerify", False))
    return EngineTls(client_cert, files.get("ca"), verify=not skips_verification)


def _find_tls(url: str) -> EngineTls | None:
    """Return the certificates for a TCP URL from a matching context or the environment, or None without TLS."""
    if not url.startswith(("tcp://", "https://")):
        return None
    return _find_context_tls(url) or _read_environment_tls(url)


def _find_context_tls(url: str) -> EngineTls | None:
    folder = get_config_folder()
    if not (os.path.exists(folder / "config.json") and os.path.exists(folder / "contexts" / "tls")):
        return None

    try:
        for context in ContextAPI.contexts():
            if str(context.Host) == url and (tls := _read_context_tls(context)):
                return tls
    except (DockerException, OSError, ValueError) as error:
        raise EngineError(f"failed to read the certificates for {url}: {error}") from error
    return None


def _read_environment_tls(url: str) -> EngineTls | None:
    """Return the certificates configured by DOCKER_CERT_PATH and DOCKER_TLS_VERIFY, following the SDK's rules."""
    given_folder = os.environ.get("DOCKER_CERT_PATH")
    verify = bool(os.environ.get("DOCKER_TLS_VERIFY"))
    if not given_folder and not verify:
        return None
    folder = given_folder or os.path.expanduser("~/.docker")
    cert = os.path.join(folder, "cert.pem")
    key = os.path.join(folder, "key.pem")
    ca = os.path.join(folder, "ca.pem")
    required_files = (cert, key, ca) if verify else (cert, key)
    for file in required_files:
        if not os.path.isfile(file):
            raise EngineError(f"failed to read the certificates for {url}: {file} is missing")
    return EngineTls((cert, key), ca, verify)


def get_config_folder() -> Path:
    """Return the Docker CLI's config directory."""
    return Path(os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))


def _is_remote(url: str) -> bool:
    if url.startswith("ssh://"):
        return True
    if not url.startswith(("tcp://", "http://", "https://")):
        return False
    return not any(loopback in url for loopback in ("//127.", "//localhost", "//[::1]"))
