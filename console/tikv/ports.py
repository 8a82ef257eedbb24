"""The default ports and paths of TiKV and PD (docs/facts/tikv.md 1.1, 3.1)."""

from __future__ import annotations

from console.model.component import Role

PD_PORT = Role.PD.health_port
STORE_PORT = Role.STORE.traits.client_port
PD_API = "/pd/api/v1"
PD_PING = Role.PD.traits.path
