"""Selects the proxy for an API server from `proxy-url`, or from the environment using Go's rules."""

import ipaddress
import os
from urllib.parse import urlsplit

from console.tikv.tls import NO_TLS
from console.util.http.http_client import HttpPool
from console.util.http.http_proxy import SOCKS_SCHEMES, HttpProxyPool, SocksPool
from console.util.http.http_request import parse_url
from console.util.secrets import register_credentials


def is_socks(proxy: str | None) -> bool:
    """Return whether the URL is a SOCKS5 proxy."""
    return (proxy or "").partition(":")[0] in SOCKS_SCHEMES


def build_pool(proxy: str | None) -> HttpPool:
    """Return a pool whose connections go through the proxy, if there is one."""
    if not proxy:
        return HttpPool()
    return SocksPool(proxy) if is_socks(proxy) else HttpProxyPool(proxy, NO_TLS.get_context(proxy))


def choose_proxy(server: str, proxy_url: str) -> str | None:
    """Return the proxy URL for a server, or None. Raises ValueError if the URL is invalid."""
    origin = "proxy-url"
    proxy = proxy_url
    if not proxy:
        origin = f"{urlsplit(server).scheme}_proxy"
        proxy = _read_variable(origin)
        if not proxy or _is_exempt(server):
            return None
        proxy = proxy if "://" in proxy else f"http://{proxy}"
    try:
        parts = urlsplit(register_credentials(proxy))
        is_valid = parts.scheme in ("http", "https", *SOCKS_SCHEMES) and bool(parts.hostname) and parts.port != 0
        if is_valid and parts.scheme not in SOCKS_SCHEMES:
            parse_url(proxy)
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError(f"{origin} must be an http, https or socks5 URL, not {describe_proxy(proxy)!r}")
    return parts.geturl()


def describe_proxy(proxy: str) -> str:
    """Return the proxy URL without its credentials."""
    scheme, separator, rest = proxy.rpartition("://")
    return scheme + separator + rest.rpartition("@")[2]


def _read_variable(name: str) -> str:
    return (os.environ.get(name.upper()) or os.environ.get(name, "")).strip()


def _is_exempt(server: str) -> bool:
    """Return whether the server is a loopback address or is listed in `no_proxy`."""
    parts = urlsplit(server)
    host = parts.hostname or ""
    port = parts.port or (443 if parts.scheme == "https" else 80)
    entries = ("127.0.0.0/8", "::1", *_read_variable("no_proxy").lower().split(","))
    return host == "localhost" or any(_is_listed(host, port, entry.strip()) for entry in entries)


def _is_listed(host: str, port: int, entry: str) -> bool:
    """Return whether a `no_proxy` entry matches the host.

    An entry is `*`, a CIDR block, an address, a domain, or `.domain` for subdomains only.
    """
    entry = entry.removesuffix(f":{port}").strip("[]")
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
    except ValueError:
        if entry in ("*", host):
            return True
        domain = entry.removeprefix("*")
        subdomain_suffix = f".{domain.removeprefix('.')}"
        return bool(domain) and host.endswith(subdomain_suffix)
