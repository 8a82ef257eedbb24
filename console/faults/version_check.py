"""Reports what the cluster's PD and TiKV versions lack, for `doctor`."""

import asyncio

from console.faults.versions import list_limitations
from console.model.component import Role
from console.model.platform import PlatformError
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

from .lab import Lab
from .pd.admin import request_pd
from .platform import DoctorCheck

TIMEOUT_S = 3.0


async def check_versions(lab: Lab) -> list[DoctorCheck]:
    """Return a note for each running version that has limitations, or nothing if PD cannot be queried."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            members = read_list(read_mapping(await request_pd(lab, "GET", "/members")).get("members"))
            stores = await lab.pd_queries.list_stores()
    except PlatformError, TimeoutError:
        return []
    servers = {(Role.PD, str(read_mapping(member).get("binary_version"))) for member in members}
    servers |= {(Role.STORE, str(store.get("version")).removeprefix("v")) for store in stores}
    return [
        DoctorCheck(f"{role.traits.family} version", None, f"{clean_line(version, 40)}: {'; '.join(limitations)}")
        for role, version in sorted(servers)
        if (limitations := list_limitations(role, version))
    ]
