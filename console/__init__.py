"""Chaos Console: a terminal UI for chaos testing TiKV."""

import os
import sys

# Root's bytecode directories in a user's checkout would make that user's next `make` or `git clean` fail.
if os.geteuid() == 0 and os.stat(__file__).st_uid != 0:
    sys.dont_write_bytecode = True

__version__ = "0.13.0"
