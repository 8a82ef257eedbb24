"""Simulates the `chx` fault helper with the same commands, rule markers and output.

The real `chx` is a shell script that wraps iptables and tc. This version adds rules to the simulated network namespace
instead.

    hold ID SECONDS FAULT ARGS   apply a fault, wait, and revert it
    undo ID                      remove the rules, qdisc and fill file of a fault
    show ID                      print the rules, qdisc and fill file of a fault
    sweep                        remove the rules of all faults, and the qdisc
    marks                        list the faults that have left anything behind
    free PATH                    print the free disk space in MiB
    cgroup                       print the version of the I/O cgroup
    device PATH GROUP            print a cgroup's throttle file, the device prefix and the current limit
    read FILE                    print a cgroup file
    off FILE OFF                 write the value OFF to a cgroup file
    probe                        list the available kernel features
"""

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
    except ArgumentsError as error:
        return Result(code=1, err=f"chx: {error}\n")


# -- commands -------------------------------------------------------------------------------------------------------


def _run_hold(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    """Apply a fault. It is reverted when the time is up or on a signal, but not if the helper is killed."""
    if len(words) < 3:
        raise ArgumentsError("usage: hold ID SECONDS FAULT ARGS")
    fault_id = words[0]
    seconds = parse_number(words[1])
    fault = words[2]
    args = list(words[3:])
    netns = machine.fabric.find_netns(container)
    with machine.kernel.change():
        _remove_fault(machine, container, netns, fault_id)
        stop_process_effects = _apply_fault(machine, container, netns, fault_id, fault=fault, args=args)

    def revert() -> str:
        stop_process_effects()
        _remove_fault(machine, container, netns, fault_id)
        if fault == "write":
            control_file, _on_value, off_value = args[:3]
            machine.write_control_file(control_file, off_value)
        return "undone\n"

    def handle_exit() -> None:
        stop_process_effects()  # effects tied to the process end with it, but rules remain
        if fault == "delay":  # the process itself delays the packets
            _remove_rules(netns, fault_id, keep_chains=True)

    def handle_signal() -> None:
        revert()

    return Result(out="applied\n", duration_s=seconds, on_finish=revert, on_signal=handle_signal, on_exit=handle_exit)


def _apply_fault(
    machine: Machine, container: SimContainer, netns: Netns, fault_id: str, fault: str, args: list[str]
) -> Callable[[], None]:
    """Apply the fault, and return a function that stops the effects that need a running helper, such as CPU stress.

    That function does not remove packet rules or files, because those outlive the helper process.
    """
    if fault in RULE_BUILDERS:
        min_args, build = RULE_BUILDERS[fault]
        if len(args) < min_args:
            raise ArgumentsError(f"{fault} requires more arguments")
        rules = [replace(rule, comment=build_mark(fault_id)) for rule in build(args)]
        if fault in QDISC_BY_FAULT:
            netns.qdisc = f"{QDISC_BY_FAULT[fault]} c4a5: dev eth0 root refcnt 2 {' '.join(args)}"
        else:
            netns.chains.add(fault_id)
        with machine.kernel.change():
            for rule in rules:
                netns.add(rule)
        return _do_nothing

    match [fault, *args]:
        case ("flap", on_s, off_s, *_):
            netns.chains.add(fault_id)
            return _Flap(machine, netns, fault_id, parse_number(on_s), parse_number(off_s)).stop
        case ("fill", path, megabytes, *_):
            _fill_disk(machine, container, fault_id, path, megabytes)
            return _do_nothing
        case ("burn", workers, *_):
            return machine.burn_cpu(container, int(parse_number(workers)))
        case ("hang", _seconds, *_):
            return machine.hang_disk(machine.engine.containers.get(container.shares_processes_of, container))
        case ("write", control_file, on_value, _off_value, *_):
            machine.write_control_file(control_file, on_value)
            return _do_nothing
    raise ArgumentsError(f"unknown fault {fault}")


def _do_nothing() -> None:
    return None


class _Flap:
    """Alternately blocks and unblocks all traffic until stopped."""

    def __init__(self, machine: Machine, netns: Netns, fault_id: str, on_s: float, off_s: float) -> None:
        self.machine = machine
        self.netns = netns
        self.fault_id = fault_id
        self.rules = [Rule(side, "drop", comment=build_mark(fault_id)) for side in DIRECTIONS_BY_WORD["both"]]
        self.on_s = max(0.1, on_s)
        self.off_s = max(0.1, off_s)
        self._is_stopped = False
        self._set_blocked(is_blocked=True)

    def _set_blocked(self, is_blocked: bool) -> None:
        if self._is_stopped:
            return
        with self.machine.kernel.change():
            for rule in self.rules:
                # Do not add the rule if the fault has been reverted, because its chain is gone.
                if is_blocked and self.fault_id in self.netns.chains:
                    self.netns.add(rule)
                else:
                    self.netns.remove(rule)
        self.machine.kernel.call_later(
            self.on_s if is_blocked else self.off_s, lambda: self._set_blocked(not is_blocked)
        )

    def stop(self) -> None:
        """Stop flapping. The current rules remain until the fault is reverted."""
        self._is_stopped = True


def _fill_disk(machine: Machine, container: SimContainer, fault_id: str, path: str, megabytes: str) -> None:
    size = int(parse_number(megabytes)) << 20
    node = machine.find_store(container)
    if node is not None and size > node.disk.available:
        raise ArgumentsError("fill")  # the disk has too little free space
    machine.write_file(container, path if path.startswith("/") else FILL_FILE_PREFIX + fault_id, size)


def _remove_rules(netns: Netns, fault_id: str, keep_chains: bool = False) -> None:
    netns.remove_marked(build_mark(fault_id))
    if not keep_chains:
        netns.chains.discard(fault_id)


def _remove_fault(machine: Machine, container: SimContainer, netns: Netns, fault_id: str) -> None:
    """Remove a fault's packet rules and the file with which it filled the disk.

    A tc qdisc carries no fault ID, so it is removed even if a different fault added it.
    """
    with machine.kernel.change():
        _remove_rules(netns, fault_id)
        if netns.qdisc:
            netns.qdisc = ""
            for rule in list(netns):
                if rule.action in ("limit", "delay", "shake") and rule.comment.startswith("chx:"):
                    netns.remove(rule)
        machine.remove_file(container, FILL_FILE_PREFIX + fault_id)


def _run_undo(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    if not words:
        raise ArgumentsError("undo ID")
    _remove_fault(machine, container, machine.fabric.find_netns(container), words[0])
    return Result(duration_s=0.05)


def _run_show(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    if not words:
        raise ArgumentsError("show ID")
    fault_id = words[0]
    netns = machine.fabric.find_netns(container)
    lines = []
    if fault_id in netns.chains:
        lines += [f"rule :CHX-{fault_id}-I - [0:0]", f"rule :CHX-{fault_id}-O - [0:0]"]
        for chain, side in (("INPUT", "I"), ("OUTPUT", "O")):
            lines.append(f'rule -A {chain} -m comment --comment "{build_mark(fault_id)}" -j CHX-{fault_id}-{side}')
        lines += [f"rule {_format_rule(fault_id, rule)}" for rule in netns if rule.comment == build_mark(fault_id)]
    if netns.qdisc:
        lines.append(f"qdisc qdisc {netns.qdisc}")
    if machine.has_file(container, FILL_FILE_PREFIX + fault_id):
        lines.append(f"file {FILL_FILE_PREFIX}{fault_id}")
    return Result(out="".join(f"{line}\n" for line in lines), duration_s=0.05)


def _format_rule(fault_id: str, rule: Rule) -> str:
    side, flag = ("I", "-s") if rule.direction == "in" else ("O", "-d")
    peer = f" {flag} {rule.peer}/32" if rule.peer else ""
    share = f" -m statistic --mode random --probability {rule.probability:.8f}" if rule.probability < 1 else ""
    jump = "NFQUEUE --queue-num 1000 --queue-bypass" if rule.action in ("delay", "shake") else "DROP"
    return f"-A CHX-{fault_id}-{side}{peer}{share} -j {jump}"


def _run_marks(machine: Machine, container: SimContainer, _words: Sequence[str]) -> Result:
    netns = machine.fabric.find_netns(container)
    lines = sorted(netns.chains)
    if netns.qdisc:
        lines.append("qdisc")
    own_prefix = FILL_FILE_PREFIX.removeprefix("/fill/")
    lines += [
        f"file {n.removeprefix(own_prefix)}" for n in machine.list_files(container, "/fill") if n.startswith(own_prefix)
    ]
    return Result(out="".join(f"{line}\n" for line in lines), duration_s=0.05)


def _run_sweep(machine: Machine, container: SimContainer, _words: Sequence[str]) -> Result:
    netns = machine.fabric.find_netns(container)
    for fault_id in list(netns.chains):
        _remove_fault(machine, container, netns, fault_id)
    _remove_fault(machine, container, netns, "qdisc")  # a qdisc has no chain; any ID removes it
    return Result(duration_s=0.1)


def _run_free(machine: Machine, container: SimContainer, _words: Sequence[str]) -> Result:
    node = machine.find_store(container)
    free = node.disk.available if node is not None else machine.kernel.spec.store_disk // 2
    return Result(out=f"{free >> 20}\n", duration_s=0.05)


def _run_cgroup(_machine: Machine, _container: SimContainer, _words: Sequence[str]) -> Result:
    return Result(out="io ok v1\n", duration_s=0.05)


def _run_device(_machine: Machine, _container: SimContainer, words: Sequence[str]) -> Result:
    if len(words) < 2:
        raise ArgumentsError("device PATH GROUP")
    cgroup = words[1]
    return Result(out=f"/cgroup/blkio{cgroup}/blkio.throttle.write_bps_device\t8:16 \t0\n", duration_s=0.05)


def _run_read(machine: Machine, _container: SimContainer, words: Sequence[str]) -> Result:
    if not words:
        raise ArgumentsError("read FILE")
    text = machine.control_files.get(words[0], "")
    return Result(out=f"{text}\n" if text else "", duration_s=0.05)


def _run_off(machine: Machine, _container: SimContainer, words: Sequence[str]) -> Result:
    if len(words) < 2:
        raise ArgumentsError("off FILE OFF")
    control_file, off_value = words[:2]
    machine.write_control_file(control_file, off_value)
    return Result(duration_s=0.05)


def _run_probe(_machine: Machine, _container: SimContainer, _words: Sequence[str]) -> Result:
    return Result(out="".join(f"{name} ok\n" for name in PROBED_ABILITIES), duration_s=0.2)


_COMMAND_BY_NAME: dict[str, Callable[[Machine, SimContainer, Sequence[str]], Result]] = {
    "hold": _run_hold,
    "undo": _run_undo,
    "show": _run_show,
    "marks": _run_marks,
    "sweep": _run_sweep,
    "off": _run_off,
    "free": _run_free,
    "cgroup": _run_cgroup,
    "device": _run_device,
    "read": _run_read,
    "probe": _run_probe,
}
