"""Converts Toxiproxy proxies and their toxics (docs/facts/other-tools.md 3)."""

from collections.abc import Callable, Sequence

from console.model.component import Role
from console.model.vocabulary import FaultType
from console.tikv.address import split_address

from .conversion import LIST_OF_FAULTS, Conversion, ForeignFault
from .foreign_fields import IN_TURN, ForeignFields
from .target_choice import TargetChoice, infer_role


def convert_proxies(conversion: Conversion, proxies: Sequence[ForeignFields]) -> None:
    """Convert each proxy's toxics into faults on its upstream component."""
    for proxy in proxies:
        _add_proxy(conversion, proxy)


def _add_proxy(conversion: Conversion, proxy: ForeignFields) -> None:
    upstream = proxy.consume_text("upstream")
    host, port = split_address(upstream)
    role = _find_role_by_port(port) or infer_role(host) or infer_role(proxy.consume_text("name"))
    proxy.ignore("name", "listen")
    warning = f"any {role or 'store or PD member'} may be the target instead of {upstream}"
    proxy.report("upstream", f"{warning}; set `target: {host}` if that is its component name")

    choice = TargetChoice(role)
    if proxy.data.get("enabled") is False:
        proxy.report("enabled", "clients time out instead of getting connection refused")
        ForeignFault(conversion, proxy, choice, None).convert_to(FaultType.ISOLATE_CLIENTS)

    for toxic in proxy.open_list("toxics"):
        kind = toxic.consume_text("type")
        if kind not in _CONVERTER_BY_NAME:
            toxic.leave_out(f"no equivalent fault for {kind}; {LIST_OF_FAULTS}")
            continue
        if conversion.faults:
            toxic.report("", f"the original toxics run concurrently: {IN_TURN}")
        toxic.ignore("name")
        _CONVERTER_BY_NAME[kind](ForeignFault(conversion, toxic, choice, None), toxic.open_fields("attributes"))


def _find_role_by_port(port: int | None) -> Role | None:
    for role in (Role.PD, Role.STORE, Role.TIDB):
        if role.traits.client_port == port:
            return role
    return None


def _convert_latency(fault: ForeignFault, attributes: ForeignFields) -> None:
    delay = attributes.consume_number("latency", "ms", 0)
    jitter = attributes.consume_number("jitter", "ms", 0)
    fault.convert_to(FaultType.LATENCY, delay=delay, jitter=jitter)


def _convert_bandwidth(fault: ForeignFault, attributes: ForeignFields) -> None:
    fault.convert_to(FaultType.BANDWIDTH, rate=8 * attributes.consume_number("rate", "", 0))  # from kB/s


def _convert_timeout(fault: ForeignFault, attributes: ForeignFields) -> None:
    if attributes.consume_number("timeout", "", 0):
        attributes.report_value("timeout", "connections stay open until the fault is reverted")
    fault.convert_to(FaultType.ISOLATE_CLIENTS)


def _convert_reset(fault: ForeignFault, _attributes: ForeignFields) -> None:
    fault.fields.report("type", "clients time out instead of getting a connection reset")
    fault.convert_to(FaultType.ISOLATE_CLIENTS)


_CONVERTER_BY_NAME: dict[str, Callable[[ForeignFault, ForeignFields], None]] = {
    "latency": _convert_latency,
    "bandwidth": _convert_bandwidth,
    "timeout": _convert_timeout,
    "reset_peer": _convert_reset,
}
