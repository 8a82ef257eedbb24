"""Writes and verifies one file per probe. Usage: files.py DIRECTORY write ID | files.py DIRECTORY verify PROBE_LOG."""

import os
import sys
from pathlib import Path

directory, action, argument = Path(sys.argv[1]), *sys.argv[2:]
if not directory.is_mount():
    sys.exit(f"{directory} is not mounted")

if action == "write":
    with (directory / argument).open("x") as file:
        file.write(argument)
        file.flush()
        os.fsync(file.fileno())
else:
    acknowledged = [line.split()[0] for line in Path(argument).read_text().splitlines() if "acknowledged" in line]
    names = {path.name for path in directory.iterdir()}
    if lost := [name for name in acknowledged if name not in names or (directory / name).read_text() != name]:
        sys.exit(f"{len(lost)} acknowledged files are missing or corrupt, such as {lost[0]}")
    sys.stdout.write(f"{len(acknowledged)} files are intact\n")
