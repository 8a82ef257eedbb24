"""Builds the script with which a host's timer removes a fault from PD."""

import posixpath
import shlex
from collections.abc import Sequence

from console.tikv.address import PD_API

ROUNDS = 60  # PD may be electing a leader.


def format_pd_delete(members: Sequence[str], certificate: str, *, cluster_id: str, path: str) -> str:
    """Return a script that sends `DELETE path` to the first member that answers, unless the cluster was replaced.

    Args:
        certificate: The path of a server's TLS files without their suffix, or empty without TLS.
    """
    curl = ["curl", "-sS", "--noproxy", "*", "--max-time", "5"]
    if certificate:
        authority = posixpath.join(posixpath.dirname(certificate), "ca.crt")
        curl += ["--cacert", authority, "--cert", f"{certificate}.crt", "--key", f"{certificate}.pem"]
    urls = [f"{'https' if certificate else 'http'}://{address}{PD_API}" for address in members]
    return f"""for _ in $(seq {ROUNDS}); do
  for url in {shlex.join(urls)}; do
    {shlex.join(curl)} "$url/members" | grep -qwF {shlex.quote(cluster_id)} || continue
    case $({shlex.join(curl)} -o /dev/null -w '%{{http_code}}' -X DELETE "$url"{shlex.quote(path)}) in
      200|404) break 2;;
    esac
  done
  sleep 2
done"""
