"""Recognizes the addresses of Docker engines."""

_ENGINE_SCHEMES = ("unix", "tcp", "http", "https", "ssh", "npipe", "http+unix")


def is_engine_address(address: str) -> bool:
    scheme, has_scheme, _ = address.partition("://")
    return not has_scheme or "=" in scheme or scheme in _ENGINE_SCHEMES  # `HOST=ADDRESS` is the multi-engine form
