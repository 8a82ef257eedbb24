"""Formats PD API requests as `curl` commands, so that a remedy does not require `pd-ctl` or `etcdctl`."""

import json
import shlex
from collections.abc import Mapping
from urllib.parse import urlsplit
from urllib.request import getproxies_environment

from console.model.servers.pd_endpoint import PdEndpoint

from .address import PD_API, join_address
from .tls import TlsAccess


def format_pd_curl(
    endpoint: PdEndpoint, method: str, path: str, body: Mapping[str, object] | None = None, *, api: str = PD_API
) -> str:
    """Return a shell command that sends one request to PD.

    Get the endpoint from `Cluster.pd_endpoint` or `Lab.find_pd_endpoint`::

        format_pd_curl(cluster.pd_endpoint, "DELETE", "/schedulers/evict-leader-scheduler-4")
    """
    words = list(endpoint.curl)
    if method != ("GET" if body is None else "POST"):  # curl infers these
        words += ["-X", method]
    if body is not None:
        words += ["-d", json.dumps(body, separators=(",", ":"))]
    variable = "" if endpoint.url else "$PD_URL"
    return f"{shlex.join(words)} {variable}{shlex.quote(endpoint.url + api + path)}"


def build_direct_endpoint(url: str, tls: TlsAccess) -> PdEndpoint:
    """Return the endpoint for a member that the console connects to directly. Credentials in the URL are omitted."""
    parts = urlsplit(url)
    address = parts.netloc.rpartition("@")[2]
    curl = ["curl"]
    if getproxies_environment().keys() & {parts.scheme, "all"}:  # The console ignores proxies, but curl does not.
        curl += ["--noproxy", "*"]
    if parts.scheme == "https":
        curl += tls.curl_options
        if (name := tls.get_name(url)) != parts.hostname:  # The certificate does not contain this address.
            curl += ["--connect-to", f"::{address}"]
            address = join_address(name, parts.port)
    return PdEndpoint(f"{parts.scheme}://{address}{parts.path}", tuple(curl))
