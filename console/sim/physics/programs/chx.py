"""Simulates the `chx` fault helper with the same commands, rule markers and output.

The real `chx` is a shell script that wraps iptables and tc. This version adds rules to the simulated network namespace
instead.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.machine import Machine
from console.sim.physics.network.netns import Netns, Rule
from console.util.structs import replace

from .chx_rules import DIRECTIONS_BY_WORD, QDISC_BY_FAULT, RULE_BUILDERS, ArgumentsError, build_mark, parse_number
from .program import Result

PROBED_ABILITIES = ("iptables", "statistic", "comment", "nfqueue", "python", "strace", "tbf", "netem")
FILL_FILE_PREFIX = "/fill/.chaos-console-fill-"


def run_chx(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `chx`. `argv[1]` is the command."""
    words = list(argv[1:])
    try:
        if not words:
            raise ArgumentsError("missing command: hold, undo, show, sweep, marks, probe")
        command = _COMMAND_BY_NAME.get(words[0])
        if command is None:
            raise ArgumentsError(f"unknown command {words[0]}")
        return command(machine, container, words[1:])
    except ArgumentsError as bad:
        return Result(code=1, err=f"chx: {bad}\n")


# -- commands -------------------------------------------------------------------------------------------------------


def _hold_fault(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    if len(words) < 3:
        raise ArgumentsError("usage: hold ID SECONDS FAULT ARGS")
    id_ = words[0]
    seconds = parse_number(words[1])
    fault = words[2]
    args = list(words[3:])
    netns = machine.fabric.find_netns(container)
    with machine.kernel.change():
        _undo_all(machine, container, netns, id_)
        end_process_part = _apply_fault(machine, container, netns, id_, fault=fault, args=args)

    def undo_fault() -> str:
        end_process_part()
        _undo_all(machine, container, netns, id_)
        if fault == "write":
            machine.write_control_file(args[0], args[2])
        return "undone\n"

    def handle_exit() -> None:
        end_process_part()  # effects tied to the process end with it, but rules remain
        if fault == "delay":
            _remove_rules(netns, id_, keep_chains=True)

    def handle_signal() -> None:
        undo_fault()

    return Result(
        out="applied\n", duration_s=seconds, on_finish=undo_fault, on_signal=handle_signal, on_exit=handle_exit
    )


def _apply_fault(
    machine: Machine, container: SimContainer, netns: Netns, id_: str, fault: str, args: list[str]
) -> Callable[[], None]:
    """Apply the fault, and return a function that ends the effects tied to the helper process."""
    if fault in RULE_BUILDERS:
        min_args, build = RULE_BUILDERS[fault]
        if len(args) < min_args:
            raise ArgumentsError(f"{fault} requires more arguments")
        rules = [replace(r, comment=build_mark(id_)) for r in build(args)]
        if fault in QDISC_BY_FAULT:
            netns.qdisc = f"{QDISC_BY_FAULT[fault]} c4a5: dev eth0 root refcnt 2 {' '.join(args)}"
        else:
            netns.chains.add(id_)
        with machine.kernel.change():
            for rule in rules:
                netns.add(rule)
        return _do_nothing
    if fault == "flap" and len(args) >= 2:
        netns.chains.add(id_)
        return _Flap(machine, netns, id_, parse_number(args[0]), parse_number(args[1])).stop
    if fault == "fill" and len(args) >= 2:
        _fill_disk(machine, container, id_, args)
        return _do_nothing
    if fault == "burn" and args:
        return machine.burn_cpu(container, int(parse_number(args[0])))
    if fault == "hang" and args:
        return machine.hang_disk(machine.engine.containers.get(container.shares_processes_of, container))
    if fault == "write" and len(args) >= 3:
        machine.write_control_file(args[0], args[1])
        return _do_nothing
    raise ArgumentsError(f"unknown fault {fault}")


def _do_nothing() -> None:
    return None


class _Flap:
    """Alternately blocks and unblocks all traffic until stopped."""

    def __init__(self, machine: Machine, netns: Netns, id_: str, on_s: float, off_s: float) -> None:
        self.machine = machine
        self.netns = netns
        self.id = id_
        self.rules = [Rule(side, "drop", comment=build_mark(id_)) for side in DIRECTIONS_BY_WORD["both"]]
        self.on = max(0.1, on_s)
        self.off = max(0.1, off_s)
        self._is_stopped = False
        self._toggle_cut(cut=True)

    def _toggle_cut(self, cut: bool) -> None:
        if self._is_stopped:
            return
        with self.machine.kernel.change():
            for rule in self.rules:
                # Do not add the rule if the fault has been reverted, because its chain is gone.
                if cut and self.id in self.netns.chains:
                    self.netns.add(rule)
                else:
                    self.netns.remove(rule)
        self.machine.kernel.call_later(self.on if cut else self.off, lambda: self._toggle_cut(not cut))

    def stop(self) -> None:
        """Stop flapping. The current rules remain until the fault is reverted."""
        self._is_stopped = True


def _fill_disk(machine: Machine, container: SimContainer, id_: str, args: list[str]) -> None:
    size = int(parse_number(args[1])) << 20
    node = machine.find_store(container)
    if node is not None and size > node.disk.available:
        raise ArgumentsError("fill")
    machine.write_file(container, args[0] if args[0].startswith("/") else FILL_FILE_PREFIX + id_, size)


def _remove_rules(netns: Netns, id_: str, keep_chains: bool = False) -> None:
    netns.remove_marked(build_mark(id_))
    if not keep_chains:
        netns.chains.discard(id_)


def _undo_all(machine: Machine, container: SimContainer, netns: Netns, id_: str) -> None:
    with machine.kernel.change():
        _remove_rules(netns, id_)
        if netns.qdisc:
            netns.qdisc = ""
            for rule in [r for r in netns if r.action in ("limit", "delay", "shake") and r.comment.startswith("chx:")]:
                netns.remove(rule)
        machine.remove_file(container, FILL_FILE_PREFIX + id_)


def _undo_fault(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    if not words:
        raise ArgumentsError("undo ID")
    _undo_all(machine, container, machine.fabric.find_netns(container), words[0])
    return Result(duration_s=0.05)


def _show_fault(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    if not words:
        raise ArgumentsError("show ID")
    id_ = words[0]
    netns = machine.fabric.find_netns(container)
    lines = []
    if id_ in netns.chains:
        lines += [f"rule :CHX-{id_}-I - [0:0]", f"rule :CHX-{id_}-O - [0:0]"]
        for chain, side in (("INPUT", "I"), ("OUTPUT", "O")):
            lines.append(f'rule -A {chain} -m comment --comment "{build_mark(id_)}" -j CHX-{id_}-{side}')
        lines += [f"rule {_rule_text(id_, r)}" for r in netns if r.comment == build_mark(id_)]
    if netns.qdisc:
        lines.append(f"qdisc qdisc {netns.qdisc}")
    if machine.has_file(container, FILL_FILE_PREFIX + id_):
        lines.append(f"file {FILL_FILE_PREFIX}{id_}")
    return Result(out="".join(f"{line}\n" for line in lines), duration_s=0.05)


def _rule_text(id_: str, rule: Rule) -> str:
    side, flag = ("I", "-s") if rule.direction == "in" else ("O", "-d")
    peer = f" {flag} {rule.peer}/32" if rule.peer else ""
    share = f" -m statistic --mode random --probability {rule.probability:.8f}" if rule.probability < 1 else ""
    jump = "NFQUEUE --queue-num 1000 --queue-bypass" if rule.action in ("delay", "shake") else "DROP"
    return f"-A CHX-{id_}-{side}{peer}{share} -j {jump}"


def _list_marks(machine: Machine, container: SimContainer, _words: Sequence[str]) -> Result:
    netns = machine.fabric.find_netns(container)
    lines = sorted(netns.chains)
    if netns.qdisc:
        lines.append("qdisc")
    own_prefix = FILL_FILE_PREFIX.removeprefix("/fill/")
    lines += [
        f"file {n.removeprefix(own_prefix)}" for n in machine.list_files(container, "/fill") if n.startswith(own_prefix)
    ]
    return Result(out="".join(f"{line}\n" for line in lines), duration_s=0.05)


def _sweep_faults(machine: Machine, container: SimContainer, _words: Sequence[str]) -> Result:
    netns = machine.fabric.find_netns(container)
    for id_ in [*netns.chains, "qdisc"]:
        _undo_all(machine, container, netns, id_)
    return Result(duration_s=0.1)


def _report_free_space(machine: Machine, container: SimContainer, _words: Sequence[str]) -> Result:
    node = machine.find_store(container)
    free = node.disk.available if node is not None else machine.kernel.spec.store_disk // 2
    return Result(out=f"{free >> 20}\n", duration_s=0.05)


def _report_cgroup_version(_machine: Machine, _container: SimContainer, _words: Sequence[str]) -> Result:
    return Result(out="io ok v1\n", duration_s=0.05)


def _find_throttle_file(_machine: Machine, _container: SimContainer, words: Sequence[str]) -> Result:
    if len(words) < 2:
        raise ArgumentsError("device PATH GROUP")
    return Result(out=f"/cgroup/blkio{words[1]}/blkio.throttle.write_bps_device\t8:16 \t0\n", duration_s=0.05)


def _read_control_file(machine: Machine, _container: SimContainer, words: Sequence[str]) -> Result:
    if not words:
        raise ArgumentsError("read FILE")
    text = machine.control_files.get(words[0], "")
    return Result(out=f"{text}\n" if text else "", duration_s=0.05)


def _reset_control_file(machine: Machine, _container: SimContainer, words: Sequence[str]) -> Result:
    if len(words) < 2:
        raise ArgumentsError("off FILE OFF")
    machine.write_control_file(words[0], words[1])
    return Result(duration_s=0.05)


def _probe_abilities(_machine: Machine, _container: SimContainer, _words: Sequence[str]) -> Result:
    return Result(out="".join(f"{name} ok\n" for name in PROBED_ABILITIES), duration_s=0.2)


_COMMAND_BY_NAME: dict[str, Callable[[Machine, SimContainer, Sequence[str]], Result]] = {
    "hold": _hold_fault,
    "undo": _undo_fault,
    "show": _show_fault,
    "marks": _list_marks,
    "sweep": _sweep_faults,
    "off": _reset_control_file,
    "free": _report_free_space,
    "cgroup": _report_cgroup_version,
    "device": _find_throttle_file,
    "read": _read_control_file,
    "probe": _probe_abilities,
}
