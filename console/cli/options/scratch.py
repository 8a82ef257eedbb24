"""The scratch lab options, and the code that starts and removes scratch labs for `up`, `down` and `experiment run`."""

import contextlib
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from functools import wraps
from pathlib import Path
from typing import Any

import click
from msgspec import Struct

from console.cli.common import CommandError
from console.faults.scratch.evidence import format_up_command
from console.faults.scratch.host import ProgressListener
from console.faults.scratch.lifecycle import ScratchRequest
from console.faults.scratch.record import ScratchRecord, check_records, find_running_record, read_record
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.model.platform import DEFAULT_PLATFORM, PlatformError
from console.model.scratch import (
    CONFIG_OPTIONS,
    DEFAULT_STORES,
    SETTING_FORM,
    ScratchSpec,
    ScratchSpecError,
    convert_config,
)
from console.session import scratch_labs
from console.session.options import Options
from console.settings import SqlSettings, get_state_dir
from console.storage import StorageError
from console.tikv.address import split_address
from console.util.data_folder import keep_owner
from console.util.formatting import pluralize
from console.util.input import caps
from console.util.input.text_file import read_file
from console.util.input.toml_text import decode_toml
from console.util.safe_output import clean_line
from console.util.structs import replace
lazy from console.sim.settings import read_election_settings

from .option_groups import Callback, add_options
from .option_types import UserPath

PROCESS_PLATFORM = "processes"
MAX_KEY_LIST_LENGTH = 4000


class LabArgs(Struct, frozen=True, kw_only=True):
    """The options that describe a scratch lab, as given on the command line."""

    programs: str | None = None
    in_docker: bool = False
    stores: int | None = None
    tidb: int | None = None
    zones: int | None = None
    version: str = ""
    settings: tuple[str, ...] = ()
    store_files: tuple[str, ...] = ()
    member_files: tuple[str, ...] = ()

    @property
    def is_given(self) -> bool:
        return self != LabArgs()

    def build_request(self, spec: ScratchSpec) -> ScratchRequest:
        """Build a lab request based on `spec`. Config files override its settings, and `--set` overrides both.

        Raises CommandError if the options are invalid.
        """
        if self.programs is not None and self.in_docker:
            raise CommandError("--programs and --docker are mutually exclusive", ExitCode.USAGE)
        settings = list(spec.settings)
        for kind, files in (("tikv", self.store_files), ("pd", self.member_files)):
            for file in files:
                settings += read_config_file(Path(file), kind)
        spec = replace(spec, version=self.version or spec.version, settings=(*settings, *self.settings))
        spec = self._resize(spec)
        if self.programs is not None:
            return build_request(spec, like=ScratchRequest(spec, PROCESS_PLATFORM, self.programs))
        return build_request(spec, like=ScratchRequest(spec, DEFAULT_PLATFORM if self.in_docker else ""))

    def _resize(self, spec: ScratchSpec) -> ScratchSpec:
        zones = spec.zones if self.zones is None else self.zones
        stores = max(spec.stores, zones) if self.stores is None else self.stores
        return replace(spec, stores=stores, zones=zones, tidb=spec.tidb if self.tidb is None else self.tidb)


_SIZE_OPTIONS = (
    click.option("--stores", type=int, metavar="N", help=f"Number of stores (default {DEFAULT_STORES})."),
    click.option("--zones", type=int, metavar="N", help="Spread the servers across N labeled zones."),
    click.option("--tidb", type=int, metavar="N", help="TiDB servers in the scratch lab. Several run behind HAProxy."),
)
_LAB_OPTIONS = (
    click.option("--version", metavar="V", default="", help="Server version of the scratch lab."),
    click.option(
        "--set",
        "settings",
        multiple=True,
        metavar=SETTING_FORM,
        help="Scratch lab config value for all stores or SERVER.",
    ),
    click.option(
        "--config",
        "store_files",
        multiple=True,
        metavar="FILE",
        type=UserPath(),
        help="A tikv.toml for the scratch lab.",
    ),
    click.option(
        "--pd-config",
        "member_files",
        multiple=True,
        metavar="FILE",
        type=UserPath(),
        help="A pd.toml for the scratch lab.",
    ),
    click.option(
        "--programs",
        metavar="[DIR]",
        type=UserPath(),
        is_flag=False,
        flag_value="",
        help="Run the scratch lab as bare processes, using the server binaries from DIR or TiUP.",
    ),
    click.option("--docker", "in_docker", is_flag=True, help="Run the scratch lab in Docker."),
)


def lab_options(command: Callback) -> Callback:
    """Add the options that describe a scratch lab. The command receives them as `lab_args`.

    Place this decorator above `cluster_options` or `lab_size_options`, which declare `--stores`, `--zones` and
    `--tidb`. These set the size of the scratch lab, or of the simulated cluster if `--sim` is given.
    """

    @wraps(command)
    def invoke(*arguments: object, **values: Any) -> object:
        simulator_names = ("stores", "zones", "tidb") if values.get("sim") else ()
        given = {name: values.pop(name) for name in LabArgs.__struct_fields__ if name not in simulator_names}
        return command(*arguments, lab_args=LabArgs(**given), **values)

    return add_options(invoke, _LAB_OPTIONS)


def lab_size_options(command: Callback) -> Callback:
    """Declare the size options for a command that has `lab_options`, but no `cluster_options`."""
    return add_options(command, _SIZE_OPTIONS)


def read_config_file(path: Path, kind: str) -> list[str]:
    """Return the settings in a TiKV or PD config file, and print the keys that are skipped. Raises CommandError."""
    name = clean_line(path, 300)
    try:
        converted_config = convert_config(decode_toml(read_file(path, caps.SETTINGS_FILE), caps.SETTINGS_FILE), kind)
    except ScratchSpecError as error:
        raise CommandError(f"{name}: {error}", ExitCode.USAGE) from error
    except (OSError, ValueError) as error:
        cause = clean_line(getattr(error, "strerror", None) or error, 300)
        remedy = f"{CONFIG_OPTIONS[kind]} expects a {kind}.toml file; use --set for a single key"
        raise CommandError(f"{name}: {cause} ({remedy})", ExitCode.USAGE) from error
    click.echo(f"{name}: loaded {pluralize(len(converted_config.settings), 'setting')}", err=True)
    _print_left_out(name, converted_config.outward_keys, "a scratch lab manages its own paths, addresses and security")
    _print_left_out(name, converted_config.unsupported_keys, "--set does not support them")
    return converted_config.settings


def _print_left_out(file: str, keys: Sequence[str], reason: str) -> None:
    if keys:
        click.echo(f"{file}: skipped because {reason}: {clean_line(', '.join(keys), MAX_KEY_LIST_LENGTH)}", err=True)


def build_request(spec: ScratchSpec, *, like: ScratchRequest) -> ScratchRequest:
    """Return a request for `spec` on the same platform as `like`. Raises CommandError if the spec is invalid."""
    try:
        spec.check()
    except ScratchSpecError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    return replace(like, spec=spec)


def apply_to_simulator(options: Options, lab_args: LabArgs) -> Options:
    """Apply `--set` and the config files to the simulated cluster. Raises CommandError for any other lab option."""
    if replace(lab_args, settings=(), store_files=(), member_files=()).is_given:
        reason = "--programs, --docker and --version do not apply to the simulator, and its size options require --sim"
        raise CommandError(f"cannot specify a cluster and a scratch lab: {reason}", ExitCode.USAGE)
    spec = lab_args.build_request(ScratchSpec(tidb=options.tidb)).spec
    try:
        raft, pd = read_election_settings(spec)
    except ScratchSpecError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    return replace(
        options,
        simulated_raft=raft,
        simulated_pd=pd,
        has_http_health_check=spec.has_http_health_check,
        simulated_settings=spec.settings,
    )


def request_own_lab(experiment: Experiment, options: Options, lab_args: LabArgs) -> ScratchRequest | None:
    """Return the scratch lab to start for a run, or None to use an existing cluster.

    Raises CommandError if the options conflict.
    """
    if experiment.lab is None and not lab_args.is_given:
        return None
    if options.sim or options.project or options.address:
        raise CommandError("cannot specify a cluster: the run starts its own scratch lab", ExitCode.USAGE)
    if options.read_only:
        raise CommandError(f"READ_ONLY: cannot start a scratch lab: {options.read_only_reason}", ExitCode.REFUSED)
    return lab_args.build_request(experiment.lab or ScratchSpec())


def _ignore_step(_step: str) -> None:
    """Discard a progress message."""


@contextlib.asynccontextmanager
async def open_own_lab(
    request: ScratchRequest, options: Options, *, purpose: str = "run", is_quiet: bool = False
) -> AsyncIterator[Options]:
    """Start a temporary scratch lab and yield session options that point to it. Raises CommandError.

    Args:
        purpose: Identifies the lab in error messages.
        is_quiet: Do not print startup and removal progress.
    """
    request = replace(request, needs_host_access=options.application is not None or bool(options.load_command))
    print_step = _ignore_step if is_quiet else build_progress_printer(err=True)
    with report_failure(f"the {purpose}'s scratch lab failed"):
        async with scratch_labs.run_temporary_lab(request, print_step) as record:
            if not is_quiet:
                click.echo(f"the scratch lab {describe_lab(record)} is ready", err=True)
            # A configured SQL endpoint and its login belong to another cluster.
            settings = replace(options.settings, sql=SqlSettings())
            yield replace(options, address=record.address, project=record.name, settings=settings)
    if not is_quiet:
        click.echo(f"removed scratch lab {record.name} and its data", err=True)


@contextlib.contextmanager
def report_failure(what: str) -> Iterator[None]:
    """Convert a scratch lab failure to a CommandError whose message starts with `what`."""
    try:
        yield
    except (PlatformError, StorageError, OSError) as error:
        raise CommandError(f"{what}: {error}", ExitCode.NOT_RUN) from error


def build_progress_printer(*, err: bool = False) -> ProgressListener:
    """Return a function that prints each lab startup step with the elapsed seconds."""
    began = time.monotonic()
    return lambda step: click.echo(f"  {time.monotonic() - began:5.1f}s  {step}", err=err)


def describe_lab(record: ScratchRecord) -> str:
    """Describe a lab's name and components in one line."""
    stores = pluralize(record.spec.stores, "store")
    parts = [f"{stores} running {record.programs['tikv']}", f"PD at {record.pd_urls['pd0']}"]
    if record.spec.tidb:
        proxy = " behind HAProxy" if record.spec.proxy_names else ""
        parts.append(f"{pluralize(record.spec.tidb, 'TiDB server')}{proxy} at {record.sql_endpoint}")
    if record.spec.zones:
        parts.append(pluralize(record.spec.zones, "zone"))
    return clean_line(f"{record.name} ({', '.join(parts)})", 500)


async def start_kept_lab(request: ScratchRequest, timeout_s: float) -> int:
    """Start a persistent scratch lab for `up --scratch`, or change its proxy settings. Raises CommandError."""
    if (existing := find_running_record()) is not None:
        if request.changes_only_proxy(existing):
            return await _change_proxy(existing.name, request.spec.proxy_settings, timeout_s)
        message = f"scratch lab {existing.name} already exists; `chaos-console down` removes it and its data"
        if request.spec.proxy_settings and existing.spec.proxy_names:
            spec = existing.spec.replace_proxy_settings(request.spec.proxy_settings)
            message += f"; to change only its proxy, run `{format_up_command(replace(existing, spec=spec))}`"
        raise CommandError(message, ExitCode.REFUSED)
    with report_failure("failed to start the scratch lab"):
        await scratch_labs.remove_abandoned_labs()
        record = await scratch_labs.start_lab(request, build_progress_printer(), timeout_s)
    click.echo(f"the scratch lab {describe_lab(record)} is ready")
    if record.sql_endpoint:
        host, port = split_address(record.sql_endpoint)
        click.echo(f"connect with: mysql --host {host} --port {port} --user root test")
    click.echo("commands now use this lab by default; `chaos-console down` removes it and its data")
    return ExitCode.OK


async def _change_proxy(name: str, settings: Sequence[str], timeout_s: float) -> int:
    try:
        with report_failure("failed to change the proxy settings"), keep_owner(get_state_dir()):
            record = await scratch_labs.change_proxy(name, settings, build_progress_printer(), timeout_s)
    except scratch_labs.LabBusyError as error:
        raise CommandError(f"cannot restart the proxy of scratch lab {name}: {error}", ExitCode.REFUSED) from error
    click.echo(f"restarted HAProxy at {record.sql_endpoint} with {', '.join(settings) or 'the default settings'}")
    click.echo(f"scratch lab {name} kept its servers and data; SQL clients must reconnect")
    return ExitCode.OK


async def remove_scratch_labs(name: str | None) -> bool:
    """Remove a scratch lab and any labs abandoned by dead consoles. Return whether any lab was removed.

    Raises CommandError on failure.

    Args:
        name: The lab to remove, or None for the lab from `up --scratch`.
    """
    with report_failure("failed to remove the scratch lab"), keep_owner(get_state_dir()):
        names = await scratch_labs.remove_abandoned_labs()
        if (record := read_record(name) if name else find_running_record()) is not None:
            for line in await scratch_labs.remove_lab(record.name):
                click.echo(f"  {clean_line(line, 600)}")
            names.append(record.name)
        if not names:  # The caller would otherwise go on to remove a different lab.
            check_records(name)
    for removed in names:
        click.echo(f"removed scratch lab {removed} and its data")
    return bool(names)
