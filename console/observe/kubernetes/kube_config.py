"""The kubeconfig: which API server, as whom, in which namespace. It is found and merged as kubectl does it.

The client libraries at hand refuse plugins of today's version, or files that kubectl merges, and need many times the
time for a list of pods; what is needed of the file is little.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import contextlib
import json
import os
import ssl
import tempfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

from console.boundary import caps, file_bytes, json_text, text_file, yaml_text
from console.boundary.shapes import read_list, read_mapping
from console.model.platform_error import PlatformError
from console.tikv.tls import build_client_context

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
PLUGIN_TIMEOUT_S = 30.0  # it may wait for a person
TOKEN_FILE_CACHE_S = 60.0  # the kubelet renews the token of a pod
EXPIRY_MARGIN_S = 30.0


@dataclass
class KubeAccess:
    """The way to one API server. `tls` None: a server without TLS. `server_name`: the name in its certificate, if that
    is not its address."""

    context: str
    server: str
    namespace: str
    tls: ssl.SSLContext | None
    user: Mapping[str, Any] = field(default_factory=dict)
    folder: Path = field(default_factory=Path)
    server_name: str | None = None
    proxy: str | None = None
    _token: str = ""
    _token_until: float = 0.0

    async def build_headers(self, *, renew: bool = False) -> dict[str, str]:
        """Return the headers that say who asks. `renew`: the last ones were refused. Raises PlatformError."""
        if "token" in self.user:
            return {"Authorization": f"Bearer {self.user['token']}"}
        if self.user.get("username"):
            pair = f"{self.user['username']}:{self.user.get('password', '')}".encode()
            return {"Authorization": f"Basic {base64.b64encode(pair).decode()}"}
        if renew or time.monotonic() >= self._token_until:
            await self._renew_token()
        return {"Authorization": f"Bearer {self._token}"} if self._token else {}

    async def _renew_token(self) -> None:
        if file := self.user.get("tokenFile"):
            self._token = _read_file(self.folder / str(file)).decode("ascii", "replace").strip()
            self._token_until = time.monotonic() + TOKEN_FILE_CACHE_S
        elif plugin := read_mapping(self.user.get("exec")):
            status = await _run_plugin(plugin, self.folder)
            self._token = str(status.get("token") or "")
            self._token_until = time.monotonic() + _count_seconds_until(str(status.get("expirationTimestamp") or ""))
            if self.tls is not None and status.get("clientCertificateData"):
                _load_certificate(
                    self.tls, str(status["clientCertificateData"]).encode(), str(status.get("clientKeyData")).encode()
                )
        else:
            self._token_until = float("inf")


def load_access(context: str = "", namespace: str = "", file: Path | None = None) -> KubeAccess:
    """Return the access of a context, or of the current one; in a pod without a kubeconfig, that of its service
    account. `file`: instead of the ones that kubectl reads. Raises PlatformError with one line that names file and
    field."""
    files = [file] if file else _list_files()
    if not files:
        return _load_service_account(namespace)
    merged, folders = _merge(files)
    chosen = context or str(merged["current-context"] or "")
    if not chosen:
        raise PlatformError(f"{files[0]}: current-context is not set; name a context: --kube CONTEXT")
    found = merged["contexts"].get(chosen)
    if found is None:
        known = ", ".join(sorted(merged["contexts"])) or "none"
        raise PlatformError(f"{files[0]}: there is no context {chosen!r} (there are: {known})")
    cluster_name, user_name = str(found.get("cluster", "")), str(found.get("user", ""))
    cluster = merged["clusters"].get(cluster_name)
    if cluster is None or not cluster.get("server"):
        raise PlatformError(
            f"{files[0]}: the context {chosen!r} names the cluster {cluster_name!r}, which has no server"
        )
    user, folder = merged["users"].get(user_name, {}), folders.get(("users", user_name), Path())
    server = str(cluster["server"]).rstrip("/")
    return KubeAccess(
        context=chosen,
        server=server,
        namespace=namespace or str(found.get("namespace") or "default"),
        tls=_build_tls(cluster, folders[("clusters", cluster_name)], user, folder) if server[:5] == "https" else None,
        user=user,
        folder=folder,
        server_name=str(cluster["tls-server-name"]) if cluster.get("tls-server-name") else None,
        proxy=str(cluster["proxy-url"]) if cluster.get("proxy-url") else None,
    )


def _list_files() -> list[Path]:
    named = [Path(p) for p in os.environ.get("KUBECONFIG", "").split(os.pathsep) if p]
    return [p for p in (named or [Path.home() / ".kube" / "config"]) if file_bytes.has_file(p)]


def _merge(files: list[Path]) -> tuple[dict[str, Any], dict[tuple[str, str], Path]]:
    """Return the files as one, where the first entry of a name counts, and the folder of each entry, to which its paths
    are relative."""
    merged: dict[str, Any] = {"current-context": "", "contexts": {}, "clusters": {}, "users": {}}
    folders: dict[tuple[str, str], Path] = {}
    for file in files:
        try:
            content, _ = yaml_text.decode_yaml(
                text_file.decode_text(_read_file(file), caps.KUBECONFIG), caps.KUBECONFIG
            )
        except ValueError as error:
            raise PlatformError(f"{file}: {error}") from error
        table = read_mapping(content)
        merged["current-context"] = merged["current-context"] or table.get("current-context")
        for kind in ("contexts", "clusters", "users"):
            for entry in map(read_mapping, read_list(table.get(kind))):
                name = str(entry.get("name", ""))
                if name not in merged[kind]:
                    merged[kind][name] = dict(read_mapping(entry.get(kind[:-1])))
                    folders[kind, name] = file.parent
    return merged, folders


def _load_service_account(namespace: str) -> KubeAccess:
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST", ""), os.environ.get("KUBERNETES_SERVICE_PORT", "443")
    if not host or not file_bytes.has_file(SERVICE_ACCOUNT / "token"):
        raise PlatformError("there is no kubeconfig: neither KUBECONFIG nor ~/.kube/config names a file")
    return KubeAccess(
        context="in-cluster",
        server=f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}",
        namespace=namespace or _read_file(SERVICE_ACCOUNT / "namespace").decode().strip(),
        tls=build_client_context(cafile=str(SERVICE_ACCOUNT / "ca.crt")),
        user={"tokenFile": "token"},
        folder=SERVICE_ACCOUNT,
    )


def _build_tls(cluster: Mapping[str, Any], folder: Path, user: Mapping[str, Any], user_folder: Path) -> ssl.SSLContext:
    try:
        authority = _read_data(cluster, "certificate-authority", folder)
        context = build_client_context(cadata=authority.decode("ascii") if authority else None)
        if cluster.get("insecure-skip-tls-verify") is True:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if certificate := _read_data(user, "client-certificate", user_folder):
            _load_certificate(context, certificate, _read_data(user, "client-key", user_folder) or b"")
    except (ssl.SSLError, ValueError) as error:
        raise PlatformError(f"a certificate of the kubeconfig cannot be used: {error}") from error
    return context


def _read_data(entry: Mapping[str, Any], name: str, folder: Path) -> bytes | None:
    """Return a certificate or key that an entry holds as base64, or names as a file."""
    if data := entry.get(f"{name}-data"):
        try:
            return base64.b64decode("".join(str(data).split()), validate=True)
        except binascii.Error as error:
            raise PlatformError(f"the kubeconfig's {name}-data is not base64") from error
    return _read_file(folder / str(entry[name])) if entry.get(name) else None


def _load_certificate(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a client certificate: Python reads it from files only, so it is in one for a moment, for this user alone."""
    with _write_private(certificate) as certificate_file, _write_private(key) as key_file:
        context.load_cert_chain(certificate_file, key_file)


@contextlib.contextmanager
def _write_private(content: bytes) -> Iterator[str]:
    with tempfile.NamedTemporaryFile() as file:  # 0600
        file.write(content)
        file.flush()
        yield file.name


def _read_file(path: Path) -> bytes:
    try:
        return file_bytes.read_file(path, caps.KUBECONFIG)
    except OSError as error:
        raise PlatformError(f"{path}: {error.strerror}") from error
    except caps.Excess as error:
        raise PlatformError(f"{path}: {error}") from error


async def _run_plugin(plugin: Mapping[str, Any], folder: Path) -> Mapping[str, Any]:
    """Run a credential plugin and return the `status` of its answer. Raises PlatformError."""
    command, version = str(plugin.get("command", "")), str(plugin.get("apiVersion", ""))
    if "/" in command:
        command = str(folder / command)
    given = {str(v.get("name")): str(v.get("value")) for v in map(read_mapping, read_list(plugin.get("env")))}
    asked = {"apiVersion": version, "kind": "ExecCredential", "spec": {"interactive": False}}
    environment = {**os.environ, **given, "KUBERNETES_EXEC_INFO": json.dumps(asked)}
    words = [str(w) for w in read_list(plugin.get("args"))]
    try:
        process = await asyncio.create_subprocess_exec(
            command, *words, env=environment, stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
        )  # fmt: skip
    except OSError as error:
        hint = f"; {plugin['installHint']}" if plugin.get("installHint") else ""
        raise PlatformError(f"the kubeconfig's plugin {command} cannot be run: {error.strerror}{hint}") from error
    try:
        async with asyncio.timeout(PLUGIN_TIMEOUT_S):
            output, errors = await process.communicate()
    except TimeoutError as error:
        process.kill()
        raise PlatformError(f"the plugin {command} gave no credentials within {PLUGIN_TIMEOUT_S:g} s") from error
    if process.returncode:
        said = errors.decode("utf-8", "replace").strip().splitlines()
        raise PlatformError(f"the plugin {command} failed: {said[-1] if said else f'exit code {process.returncode}'}")
    try:
        return read_mapping(read_mapping(json_text.decode_json(output, caps.KUBECONFIG)).get("status"))
    except ValueError as error:
        raise PlatformError(f"the plugin {command} gave no credentials: {error}") from error


def _count_seconds_until(expiry: str) -> float:
    """Return for how long credentials hold; for ever if they do not say."""
    try:
        return datetime.fromisoformat(expiry).timestamp() - time.time() - EXPIRY_MARGIN_S
    except ValueError:
        return float("inf")
