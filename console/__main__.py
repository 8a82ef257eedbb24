"""The entry point for `python -m console` and for the installed command."""

import sys

from console.util.installation import remember_source
from console.util.own_process import pause_garbage_collection


def main() -> None:
    """Run the CLI and exit with its exit code."""
    remember_source()
    with pause_garbage_collection():
        from console.cli.main import run

    sys.exit(run(sys.argv[1:]))


if __name__ == "__main__":
    main()
