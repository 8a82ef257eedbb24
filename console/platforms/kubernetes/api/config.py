"""Loads the API server, user and namespace from the kubeconfig, following kubectl's lookup and merge rules.

The available client libraries ignore `as` and are many times slower at listing pods, so none is used.
docs/reference/platforms.md lists the limitations.
"""

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, NamedTuple
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct, field

from console.model.platform import PlatformError
from console.util.input import caps, json_text, text_file, yaml_text
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

from .proxy import choose_proxy

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
PLUGIN_VERSIONS = ("client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1")
_NAMESPACE_PATTERN = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


class Extension(Struct, frozen=True):
    """An entry in a cluster's `extensions` list, which holds data for other programs."""

    name: str = ""
    extension: Any = None


class ClusterEntry(Struct, frozen=True, rename="kebab"):
    """An entry in the kubeconfig's `clusters` list."""

    server: str = ""
    tls_server_name: str = ""
    insecure_skip_tls_verify: bool = False
    certificate_authority: str = ""
    certificate_authority_data: str = ""
    proxy_url: str = ""
    disable_compression: bool = False  # only passed to plugins; the console never requests compression
    extensions: tuple[Extension, ...] = ()


class Variable(Struct, frozen=True):
    """An environment variable for a credential plugin."""

    name: str
    value: str = ""


class PluginEntry(Struct, frozen=True, rename="camel"):
    """A user's `exec` field, which configures a credential plugin."""

    command: str = ""
    api_version: str = ""
    args: tuple[str, ...] = ()
    env: tuple[Variable, ...] = ()
    install_hint: str = ""
    provide_cluster_info: bool = False
    interactive_mode: Literal["", "Never", "IfAvailable", "Always"] = ""


class ProviderEntry(Struct, frozen=True):
    """A user's `auth-provider` field."""

    name: str = ""
    config: dict[str, Any] = {}


class UserEntry(Struct, frozen=True, rename="kebab"):
    """An entry in the kubeconfig's `users` list."""

    client_certificate: str = ""
    client_certificate_data: str = ""
    client_key: str = ""
    client_key_data: str = ""
    token: str = ""
    token_file: str = field(default="", name="tokenFile")
    username: str = ""
    password: str = ""
    as_user: str = field(default="", name="as")
    as_uid: str = ""
    as_groups: tuple[str, ...] = ()
    as_user_extra: dict[str, tuple[str, ...]] = {}
    auth_provider: ProviderEntry | None = None
    exec: PluginEntry | None = None


class KubeAccess(Struct, frozen=True):
    """The connection settings for one API server, from a kubeconfig or a service account."""

    context: str
    server: str
    namespace: str
    proxy: str | None
    cluster: ClusterEntry
    cluster_folder: Path  # base directory for relative paths in `cluster`
    user: UserEntry
    user_folder: Path  # base directory for relative paths in `user`
    files: tuple[Path, ...] = ()  # the kubeconfig files, for reloading; empty for a service account


def load_access(context: str = "", namespace: str = "", files: Sequence[Path] = ()) -> KubeAccess:
    """Load the connection settings for a context, or for the current context by default.

    In a pod without a kubeconfig, the service account is used. Raises PlatformError with the file and field at fault.

    Args:
        files: Kubeconfig files to use instead of kubectl's defaults.
    """
    files = files or list_files()
    merged_files = _MergedFiles(files)
    if not merged_files.entries and (service_account := _load_service_account(namespace)):
        return service_account
    if not files:
        raise PlatformError("no kubeconfig found in KUBECONFIG or ~/.kube/config")
    try:
        return _choose_access(merged_files, context or merged_files.current_context, namespace)
    except ValueError as error:
        raise PlatformError(f"{os.pathsep.join(map(str, files))}: {clean_line(error, 400)}") from error


def list_files() -> list[Path]:
    """Return the existing kubeconfig files from KUBECONFIG, or the default `~/.kube/config`."""
    paths = [Path(name) for name in os.environ.get("KUBECONFIG", "").split(os.pathsep) if name]
    if not paths:
        paths = [Path.home() / ".kube" / "config"]
    return [path.absolute() for path in paths if text_file.has_file(path)]


class _RawEntry(NamedTuple):
    """An unvalidated context, cluster or user."""

    content: Any
    folder: Path  # the directory of the file that defines it


class _MergedFiles:
    """Merged kubeconfig files. The first file to define a name or a current context wins. Raises PlatformError."""

    def __init__(self, files: Sequence[Path]) -> None:
        self.files = tuple(files)
        self.current_context = ""
        self.entries: dict[tuple[str, str], _RawEntry] = {}  # by kind and name
        for file in files:
            try:
                self._add_file(file)
            except ValueError as error:
                line = f"line {error.line}: " if isinstance(error, yaml_text.YamlError) else ""
                raise PlatformError(f"{file}: {line}{clean_line(error, 300)}") from error

    def _add_file(self, file: Path) -> None:
        content = decode_document(text_file.decode_text(read_file(file), caps.KUBECONFIG)) or {}
        if not isinstance(content, dict):
            raise ValueError("not a kubeconfig: expected clusters, users and contexts")
        self.current_context = self.current_context or str(content.get("current-context") or "")

        entries: dict[tuple[str, str], _RawEntry] = {}
        for kind in ("context", "cluster", "user"):
            listed_entries = content.get(f"{kind}s") or []
            if not isinstance(listed_entries, list):
                raise ValueError(f"{kind}s must be a list")
            for entry in map(read_mapping, listed_entries):
                name = str(entry.get("name", ""))
                if (kind, name) in entries:
                    raise ValueError(f"duplicate {kind} name {name!r}")
                entries[kind, name] = _RawEntry(entry.get(kind) or {}, file.parent)
        self.entries = entries | self.entries  # entries from earlier files win

    def read_entry[T](self, kind: str, name: str, shape: type[T]) -> tuple[T, Path]:
        """Return an entry and its directory. An unknown name gives an empty entry. Raises ValueError."""
        entry = self.entries.get((kind, name), _RawEntry({}, Path()))
        try:
            return msgspec.convert(_drop_nulls(entry.content), shape), entry.folder
        except msgspec.ValidationError as error:
            raise ValueError(f"the {kind} {name!r}: {str(error).replace('`$.', '`')}") from error


def decode_document(text: str) -> Any:
    """Decode JSON or the first YAML document. PyYAML cannot parse all JSON. Raises ValueError."""
    try:
        return json_text.decode_json(text.encode(), caps.KUBECONFIG)
    except ValueError:
        documents = yaml_text.decode_yaml_documents(text, caps.KUBECONFIG)
        if not documents:
            return None
        value, _ = documents[0]
        return value


def _drop_nulls(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {name: _drop_nulls(item) for name, item in value.items() if item is not None}
    if isinstance(value, list):
        return [_drop_nulls(item) for item in value]
    return value


def _choose_access(merged: _MergedFiles, context_name: str, namespace: str) -> KubeAccess:
    """Validate a context and return its connection settings. Raises ValueError."""
    if not context_name:
        raise ValueError("current-context is not set; specify one with --kube CONTEXT")
    if ("context", context_name) not in merged.entries:
        known_contexts = ", ".join(sorted(name for kind, name in merged.entries if kind == "context")) or "none"
        raise ValueError(f"context {context_name!r} not found (available: {known_contexts})")

    context = read_mapping(merged.entries["context", context_name].content)
    cluster_name = str(context.get("cluster") or "")
    user_name = str(context.get("user") or "")
    cluster, cluster_folder = merged.read_entry("cluster", cluster_name, ClusterEntry)
    user, user_folder = merged.read_entry("user", user_name, UserEntry)

    if not cluster.server:
        raise ValueError(f"context {context_name!r} references cluster {cluster_name!r}, which has no server")
    server = _parse_server(cluster.server)
    if server.startswith("https:"):
        if user_name and ("user", user_name) not in merged.entries:
            raise ValueError(f"context {context_name!r} references undefined user {user_name!r}")
        has_authority = cluster.certificate_authority or cluster.certificate_authority_data
        if cluster.insecure_skip_tls_verify and has_authority:
            raise ValueError("insecure-skip-tls-verify and certificate-authority are mutually exclusive")
    if problem := _find_user_problem(user):
        raise ValueError(f"the user {user_name!r}: {problem}")
    namespace = namespace or str(context.get("namespace") or "default")
    if not _NAMESPACE_PATTERN.fullmatch(namespace):
        raise ValueError(f"{namespace!r} is not a valid namespace name")

    proxy = choose_proxy(server, cluster.proxy_url)
    return KubeAccess(
        context=context_name,
        server=server,
        namespace=namespace,
        proxy=proxy,
        cluster=cluster,
        cluster_folder=cluster_folder,
        user=user,
        user_folder=user_folder,
        files=merged.files,
    )


def _parse_server(text: str) -> str:
    """Return the API server's base URL. As in kubectl, the scheme defaults to HTTP. Raises ValueError."""
    url = text.strip()
    if "://" not in url:
        url = f"http://{url}"
    if not _is_valid_server(url):
        _, _, without_credentials = text.rpartition("@")
        raise ValueError(f"server must have the form https://HOST:PORT, not {without_credentials!r}")
    parts = urlsplit(url)
    if "@" in parts.netloc:
        raise ValueError("credentials in the server URL are not supported; use username and password")
    return f"{parts.scheme}://{parts.netloc}{parts.path.rstrip('/')}"


def _is_valid_server(url: str) -> bool:
    try:  # each of these raises ValueError for an invalid part
        parts = urlsplit(url)
        encoded_host = (parts.hostname or "").encode("idna")
        port = parts.port
    except ValueError:
        return False
    if parts.scheme not in ("http", "https") or not encoded_host or port == 0:
        return False
    return " " not in parts.netloc and url.isprintable()


def _find_user_problem(user: UserEntry) -> str:
    """Return why a user entry is invalid or unsupported, or an empty string."""
    has_token = user.token or user.token_file
    if has_token and user.username:
        return "token and username are mutually exclusive"

    has_certificate = user.client_certificate or user.client_certificate_data
    has_key = user.client_key or user.client_key_data
    if has_certificate and not has_key:
        return "client-certificate requires a client-key"

    has_impersonation_details = user.as_uid or user.as_groups or user.as_user_extra
    if has_impersonation_details and not user.as_user:
        return "as-uid, as-groups and as-user-extra need a user in `as`"

    plugin = user.exec
    provider = user.auth_provider
    if plugin and provider:
        return "exec and auth-provider are mutually exclusive"
    if plugin and not plugin.command:
        return "exec has no command"
    if plugin and plugin.api_version not in PLUGIN_VERSIONS:
        return f"exec apiVersion {plugin.api_version!r} is not supported; use {PLUGIN_VERSIONS[0]}"
    if provider and provider.name != "oidc":
        return f"auth-provider {provider.name!r} is not supported here or by kubectl; use its exec plugin"
    return ""


def _load_service_account(namespace: str) -> KubeAccess | None:
    host = os.environ.get("KUBERNETES_SERVICE_HOST", "")
    port = os.environ.get("KUBERNETES_SERVICE_PORT", "443")
    if not host or not text_file.has_file(SERVICE_ACCOUNT / "token"):
        return None
    try:
        server = _parse_server(f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}")
        proxy = choose_proxy(server, "")
        namespace = namespace or os.environ.get("POD_NAMESPACE") or read_file(SERVICE_ACCOUNT / "namespace").decode()
    except ValueError as error:
        raise PlatformError(f"the pod's service account: {error}") from error
    cluster = ClusterEntry(server, certificate_authority="ca.crt")
    user = UserEntry(token_file="token")  # noqa: S106
    return KubeAccess(
        "in-cluster",
        server=server,
        namespace=namespace.strip(),
        proxy=proxy,
        cluster=cluster,
        cluster_folder=SERVICE_ACCOUNT,
        user=user,
        user_folder=SERVICE_ACCOUNT,
    )


def read_file(path: Path, named_by: str = "") -> bytes:
    """Read a kubeconfig, or a file referenced by its `named_by` field. Raises PlatformError."""
    try:
        return text_file.read_file(path, caps.KUBECONFIG)
    except (OSError, ValueError) as error:
        origin = f"the kubeconfig {named_by} " if named_by else ""
        raise PlatformError(clean_line(f"{origin}{path}: {getattr(error, 'strerror', error)}")) from error
