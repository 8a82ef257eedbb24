"""Async Docker Engine API client and response parsing."""

from console.monitor.observe.instance_facts import InstanceFacts

from .client import Engine
from .endpoint import EngineEndpoint, find_endpoint, find_endpoints
from .errors import EngineError
from .facts import parse_container

__all__ = [
    "Engine",
    "EngineEndpoint",
    "EngineError",
    "InstanceFacts",
    "find_endpoint",
    "find_endpoints",
    "parse_container",
]
