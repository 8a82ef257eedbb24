"""The `doctor` command, which checks the console's prerequisites and explains how to fix missing ones."""

import os
import shlex
import shutil
import sys

import click

from console.cli.console_screen import find_mistake
from console.cli.options.cluster_options import address_option, build_platform_address, platform_options
from console.cli.output.plain_output import emit_json
from console.cli.output.progress import show_progress
from console.cli.running import run_async
from console.faults.platform import DoctorCheck, find_platform
from console.faults.scratch.record import find_running_record
from console.model.exit_codes import ExitCode
from console.model.platform import OpenError, PlatformError
from console.session.diagnosis.model_gate import ModelGate
from console.session.history.data_usage import check_data_usage
from console.session.history.retention import RECORD_FOLDER
from console.settings import Settings, SettingsError, get_config_path, get_state_dir, load_settings
from console.storage import Database, StorageError
from console.storage.database import open_database
from console.storage.folder import find_network_type
from console.storage.journal import list_unacknowledged_damages
from console.storage.labs import is_ended_simulation, list_labs_with_live
from console.tikv.tls import TlsError
from console.util.data_folder import can_others_write
from console.util.safe_output import clean_line


@click.command()
@address_option
@click.option(
    "--kube", metavar="[CONTEXT]", is_flag=False, flag_value="", help="Check a cluster on Kubernetes instead."
)
@click.option("--namespace", metavar="NS", help="Kubernetes namespace (default: from the context).")
@click.option("--cluster", metavar="NAME", help="Check this cluster, if the namespace has several.")
@platform_options("processes")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def doctor(
    docker_host: str | None,
    kube: str | None,
    namespace: str | None,
    cluster: str | None,
    local: str | None,
    tiup: str | None,
    as_json: bool,
) -> int:
    """Check prerequisites. Exit 0: all met, 1: something is missing."""
    address = build_platform_address(kube=kube, namespace=namespace, cluster=cluster) or docker_host
    address = build_platform_address(local=local, tiup=tiup, docker_host=address) or address
    if not address and (scratch := find_running_record()) is not None:
        address = scratch.address
    platform = run_async(_check_platform(address or ""))
    with show_progress("checking the data directory"):
        storage = run_async(_check_storage())
    checks = [*_check_machine(), *platform, *storage, _check_model()]
    if as_json:
        emit_json([_to_data(check) for check in checks])
    else:
        for check in checks:
            click.echo(_format_check(check))
    has_failure = any(check.ok is False for check in checks)
    return ExitCode.CHECK_FAILED if has_failure else ExitCode.OK


def _to_data(check: DoctorCheck) -> dict[str, object]:
    return {"check": check.name, "ok": check.ok, "said": check.message, "remedy": check.remedy or None}


def _format_check(check: DoctorCheck) -> str:
    mark = {True: "ok  ", False: "MISS", None: "note"}[check.ok]
    line = f"{mark}  {check.name:<14} {check.message}"
    if check.remedy and not check.ok:
        line += f"; {check.remedy}"
    return line


def _check_machine() -> list[DoctorCheck]:
    size = shutil.get_terminal_size()
    python = f"the console runs on Python {sys.version.split()[0]}"
    lines = [DoctorCheck("python", sys.version_info >= (3, 15), python, "requires 3.15 or later")]
    forced_variables = [v for v in ("COLUMNS", "LINES") if v in os.environ]
    if forced_variables:
        message = f"terminal size is overridden by {' and '.join(forced_variables)}"
        lines.append(DoctorCheck("terminal", None, message, f"run `unset {' '.join(forced_variables)}`"))
    if sys.stdout.isatty():
        colours = os.environ.get("COLORTERM") or f"TERM={os.environ.get('TERM', 'unset')}"
        fits = size.columns >= 80 and size.lines >= 24
        message = f"terminal size is {size.columns}x{size.lines} ({colours})"
        lines.append(DoctorCheck("terminal", fits, message, "requires at least 80x24"))
    return lines


async def _check_platform(address: str) -> list[DoctorCheck]:
    try:
        settings = load_settings()
    except SettingsError:
        settings = Settings()  # The settings check reports this error.
    try:
        return await find_platform(address).check_setup(address, settings)
    except (OpenError, PlatformError) as error:
        return [DoctorCheck("platform", ok=False, message=str(error))]
    except TlsError as error:
        return [DoctorCheck("tls", ok=False, message=str(error), remedy="fix [tls] in the config file")]


async def _check_storage() -> list[DoctorCheck]:
    lines = []
    record_settings = Settings().record
    try:
        settings = load_settings()
        record_settings = settings.record
        wrong = find_mistake(settings.screen)
        path = get_config_path()
        origin = f"loaded {path}" if path.exists() else f"{path} not found; using defaults"
        lines.append(DoctorCheck("settings", not wrong, wrong or origin))
    except SettingsError as error:
        lines.append(DoctorCheck("settings", ok=False, message=str(error)))
    if can_others_write(get_state_dir()):
        message = f"{get_state_dir()} is writable by other users, who could use it to control your clusters"
        lines.append(
            DoctorCheck(
                "data folder", ok=False, message=message, remedy=f"chmod go-w {shlex.quote(str(get_state_dir()))}"
            )
        )
    try:
        async with open_database(get_state_dir()) as db:
            lines += await _check_journal(db)
            lines.append(await check_data_usage(db, get_state_dir() / RECORD_FOLDER, record_settings))
    except StorageError as error:
        lines.append(DoctorCheck("journal", ok=False, message=str(error), remedy="required for fault injection"))
    return lines


async def _check_journal(db: Database) -> list[DoctorCheck]:
    state = f"{db.path}: {db.unwritable}" if db.unwritable else f"{db.path} is writable"
    lines = [DoctorCheck("journal", not db.unwritable, state, "fault injection is disabled")]
    wrong = await db.check_integrity()
    drive = find_network_type(db.path.parent)
    message = "integrity check passed"
    if drive:
        message += f"; it is on a network drive ({drive}), which is slower"
    lines.append(DoctorCheck("database", not wrong, wrong or message, "restore a `chaos-console backup`"))
    for damage in await list_unacknowledged_damages(db):
        lines.append(
            DoctorCheck(
                "damage", ok=False, message=str(damage), remedy="check the cluster, then run `chaos-console arm REASON`"
            )
        )
    unreverted_projects = [
        lab.project for lab in await list_labs_with_live(db) if not await is_ended_simulation(db, lab)
    ]
    if unreverted_projects:
        names = ", ".join(unreverted_projects)
        lines.append(
            DoctorCheck(
                "injected",
                ok=False,
                message=f"faults may still be active in {names}",
                remedy="chaos-console revert",
            )
        )
    return lines


def _check_model() -> DoctorCheck:
    try:
        gate = ModelGate(load_settings())
    except SettingsError:
        return DoctorCheck("model", None, "unknown until the config file loads")
    if refusal := gate.refusal:
        return DoctorCheck("model", None, f"using rule-based diagnosis: {refusal}")
    model = gate.model
    key = "no Anthropic API key is sent" if model.is_local else "API key found in the environment"
    return DoctorCheck("model", None, clean_line(f"{model.model} at {model.base_url}; {key}"))
