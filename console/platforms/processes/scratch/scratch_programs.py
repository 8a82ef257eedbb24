"""Finds the binaries of a process-based scratch lab, and builds their command lines."""

import os
import re
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

from console.faults.scratch.record import ScratchRecord
from console.faults.scratch.sql_proxy import PROXY_MEMORY_BYTES, Backend, format_proxy_config
from console.model.component import natural_sort_key
from console.model.platform import PlatformError
from console.model.scratch import MEMBER_NAMES, NIGHTLY, PROXY_NAME, VERSION_PATTERN, ScratchSpec, get_kind
from console.platforms.processes.local.discovery import LOOPBACK_HOST
from console.platforms.processes.tiup.topology import get_tiup_home
from console.platforms.processes.users import get_own_user, run_as
from console.util.formatting import join_words
from console.util.safe_output import clean_line

DATA_FOLDER = "data"  # inside the lab directory, with one subdirectory per server
MAX_NAMED_VERSIONS = 6
SYSTEM_PATH = "/usr/local/sbin:/usr/sbin:/sbin"  # packages install HAProxy outside a normal user's PATH
_PRODUCT_BY_KIND = {"pd": "PD", "tikv": "TiKV", "tidb": "TiDB"}


def find_programs(spec: ScratchSpec, folder: str) -> dict[str, str]:
    """Find a lab's binaries by server type, in `folder` or else in TiUP. This call blocks. Raises PlatformError."""
    programs = _find_in_folder(Path(folder), spec.kinds) if folder else _find_in_tiup(spec.tag, spec.kinds)
    if folder and spec.version:
        _check_version(programs["tikv"], spec)
    if spec.proxy_names:
        programs[PROXY_NAME] = _find_proxy(folder)
    return programs


def _find_proxy(folder: str) -> str:
    search_path = os.pathsep.join(filter(None, (folder, os.environ.get("PATH"), SYSTEM_PATH)))
    program = shutil.which(PROXY_NAME, path=search_path)
    if program is None:
        raise PlatformError(
            "several TiDB servers require HAProxy, which was not found; install it with `sudo apt install haproxy` or "
            "`sudo dnf install haproxy`, or use --tidb 1"
        )
    return os.path.abspath(program)


def _find_in_folder(folder: Path, kinds: Sequence[str]) -> dict[str, str]:
    programs = {kind: str(folder.absolute() / f"{kind}-server") for kind in kinds}
    for program in programs.values():
        if not _is_program(program):
            names = join_words([f"{kind}-server" for kind in kinds])
            raise PlatformError(f"{program} is not an executable; --programs must be a directory with {names}")
    return programs


def _find_in_tiup(tag: str, kinds: Sequence[str]) -> dict[str, str]:
    """Return TiUP's binaries for a version. If `tag` is empty, prefer releases, then prereleases, then nightlies."""
    installed = {kind: _list_installed(kind) for kind in kinds}
    if tag != NIGHTLY and (version := _choose_version(tag, installed)):
        return {kind: installed[kind][version] for kind in kinds}
    if tag in ("", NIGHTLY):
        # The nightly builds of the servers may be from different days.
        nightlies = {kind: _find_newest_nightly(installed[kind]) for kind in kinds}
        if all(nightlies.values()):
            return nightlies
    raise PlatformError(_describe_missing(tag, installed))


def _choose_version(tag: str, installed: Mapping[str, Mapping[str, str]]) -> str:
    """Return the requested or best version that is installed for every server type, or an empty string."""
    common_versions = []  # newest first
    for version in installed["tikv"]:
        if all(version in versions for versions in installed.values()):
            common_versions.append(version)
    if tag:
        return tag if tag in common_versions else ""

    common_versions.sort(key=lambda version: "-" in version)  # releases before prereleases
    for version in common_versions:
        if NIGHTLY not in version:
            return version
    return ""


def _find_newest_nightly(binary_by_version: Mapping[str, str]) -> str:
    for version, binary in binary_by_version.items():
        if NIGHTLY in version:
            return binary
    return ""


def _describe_missing(tag: str, installed: Mapping[str, Mapping[str, str]]) -> str:
    """Return the error message for a version that TiUP has not installed."""
    tag_suffix = f":{tag}" if tag else ""
    components = " ".join(kind + tag_suffix for kind in installed)
    remedy = f"run `tiup install {components}`, or use --programs DIR"

    present = []
    for kind, versions in installed.items():
        present += [f"{kind}:{version}" for version in list(versions)[:MAX_NAMED_VERSIONS]]
    if present:
        remedy = f"installed: {clean_line(', '.join(present), 400)}; {remedy}"

    products = join_words([_PRODUCT_BY_KIND[kind] for kind in installed])
    return f"TiUP has not installed {products} {tag or 'with matching versions'} ({remedy})"


def _list_installed(kind: str) -> dict[str, str]:
    """Map the installed TiUP versions of a server type to their binaries, newest first."""
    programs = (get_tiup_home().absolute() / "components" / kind).glob(f"*/{kind}-server")
    newest_first = sorted(programs, key=lambda path: natural_sort_key(path.parent.name), reverse=True)
    return {path.parent.name: str(path) for path in newest_first if _is_program(str(path))}


def _is_program(path: str) -> bool:
    return os.path.isfile(path) and os.access(path, os.X_OK)


def _check_version(program: str, spec: ScratchSpec) -> None:
    output = run_as(get_own_user(), '"$1" --version', [program])
    match = re.search(rf"Release Version:\s*({VERSION_PATTERN.pattern})", output)
    version = match[1].removeprefix("v") if match else "an unknown version"
    if version != spec.version.removeprefix("v"):
        raise PlatformError(f"{program} is {version}, but the lab requires {spec.version}")


def get_data_folder(record: ScratchRecord, server: str) -> Path:
    """Return the data directory of one server, which is also its working directory."""
    return record.folder / DATA_FOLDER / server


def get_config_file(record: ScratchRecord, name: str) -> Path:
    return record.folder / (f"{name}.cfg" if name == PROXY_NAME else f"{name}.toml")


def format_config(record: ScratchRecord, name: str) -> str:
    """Return the contents of the config file for a server or the proxy."""
    if name != PROXY_NAME:
        return record.format_config(name)
    backends = []
    for server in record.spec.tidb_names:
        ports = record.ports[server]
        backends.append(Backend(server, f"{LOOPBACK_HOST}:{ports.client}", status_port=ports.second))
    return format_proxy_config(record.sql_endpoint, backends, has_http_check=record.spec.has_http_health_check)


def build_command(record: ScratchRecord, name: str) -> list[str]:
    """Return the command line of a server or the proxy. It names the data directory, which identifies the process."""
    program = record.programs[get_kind(name)]
    config = get_config_file(record, name)
    data = get_data_folder(record, name)
    if name == PROXY_NAME:
        return [program, "-db", "-m", str(PROXY_MEMORY_BYTES >> 20), "-C", str(data), "-f", str(config)]
    data_option = "--temp-dir" if name in record.spec.tidb_names else "--data-dir"
    files = [f"--config={config}", f"{data_option}={data}", f"--log-file={record.folder / name}.log"]
    return [program, *_list_address_options(record, name), *files]


def _list_address_options(record: ScratchRecord, server: str) -> list[str]:
    ports = record.ports[server]
    pd_endpoints = ",".join(f"{LOOPBACK_HOST}:{record.ports[name].client}" for name in MEMBER_NAMES)
    if server in record.spec.tidb_names:
        return [
            f"--host={LOOPBACK_HOST}",
            f"-P={ports.client}",
            f"--status-host={LOOPBACK_HOST}",
            f"--status={ports.second}",
            "--store=tikv",
            f"--path={pd_endpoints}",
        ]
    if server not in MEMBER_NAMES:
        return [
            f"--addr={LOOPBACK_HOST}:{ports.client}",
            f"--status-addr={LOOPBACK_HOST}:{ports.second}",
            f"--pd-endpoints={pd_endpoints}",
        ]
    peer_urls = {name: f"http://{LOOPBACK_HOST}:{record.ports[name].second}" for name in MEMBER_NAMES}
    return [
        f"--name={server}",
        f"--client-urls={record.pd_urls[server]}",
        f"--peer-urls={peer_urls[server]}",
        "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in peer_urls.items()),
    ]
