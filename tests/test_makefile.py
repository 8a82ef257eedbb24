"""Test how make creates and repairs .venv, with the real venv and pip on a project that needs no download."""

import os
import shutil
import subprocess
import sys
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.source_copy import ROOT

pytestmark = pytest.mark.thorough
WHEEL = "console-1-py3-none-any.whl"
BACKEND = f"""import shutil
def build_editable(directory, *_):
    shutil.copy("{WHEEL}", directory)
    print("built", file=open("builds", "a"))
    return "{WHEEL}"
"""


@pytest.fixture
def project(tmp_path):
    """The real Makefile in a stub project. Its build backend installs a `console` module that prints "started"."""
    shutil.copy(ROOT / "Makefile", tmp_path)
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / "requirements.lock").touch()
    (tmp_path / "requirements-build.lock").touch()
    (tmp_path / "backend.py").write_text(BACKEND)
    (tmp_path / "pyproject.toml").write_text('[build-system]\nrequires=[]\nbuild-backend="backend"\nbackend-path=["."]')
    with zipfile.ZipFile(tmp_path / WHEEL, "w") as wheel:
        wheel.writestr("console.py", "print('started')")
        wheel.writestr("console-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: console\nVersion: 1\n")
        wheel.writestr("console-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("console-1.dist-info/RECORD", "")
    return tmp_path


def run_make(project):
    command = ["make", "run", f"PYTHON={sys.executable}"]
    environment = {"PATH": os.environ["PATH"], "PIP_NO_INDEX": "1"}
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=True).stdout


@pytest.mark.longest
def test_broken_environment_is_repaired_and_a_working_one_is_kept(project):
    """`make run` installs into .venv if needed, records that in run.stamp, and starts the console."""
    venv = project / ".venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)  # broken from the start
    assert run_make(project).endswith("started\n")
    assert run_make(project) == "started\n"  # A working environment is not reinstalled.

    (venv / "run.stamp").unlink()  # A missing stamp does not cause the environment to be deleted.
    (venv / "kept").touch()
    assert run_make(project).endswith("started\n")
    assert (venv / "kept").exists()

    partial_package = next(venv.glob("lib/*/site-packages")) / "partial-1.dist-info"
    partial_package.mkdir()  # An interrupted installation leaves this behind.
    assert run_make(project).endswith("started\n")
    assert not partial_package.exists()

    (venv / "bin/python").unlink()
    (venv / "bin/python").symlink_to("removed-python")  # The interpreter was uninstalled.
    assert run_make(project).endswith("started\n")


def test_concurrent_commands_install_once(project):
    with ThreadPoolExecutor() as pool:
        outputs = list(pool.map(run_make, [project] * 3))
    assert all(each.endswith("started\n") for each in outputs)
    assert (project / "builds").read_text() == "built\n"


def run_with_old_python(project, programs, *arguments):
    """Run `make run` on a system whose `python3` fails the version check, and that has only these other programs."""
    directory = project / "bin"
    directory.mkdir()
    for name in ("make", "rm", "touch", "echo", "find", "flock" if shutil.which("flock") else "perl"):
        (directory / name).symlink_to(shutil.which(name))
    for name, script in ({"python3": "exit 1"} | programs).items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    environment = {"PATH": str(directory), "PIP_NO_INDEX": "1"}
    command = ["make", "run", *arguments]
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)


def test_newer_interpreter_is_found(project):
    without_venv = 'case "$2" in *ensurepip*) exit 1;; esac'
    done = run_with_old_python(project, {"python3": without_venv, "python3.15": f'exec {sys.executable} "$@"'})
    assert done.stdout.endswith("started\n")
    assert "Installing dependencies" in done.stderr
    assert "pip install" not in done.stdout + done.stderr


@pytest.mark.parametrize(
    ("programs", "arguments", "message"),
    [
        ({"apt-get": "", "apt-cache": ""}, [], "sudo apt-get install python3.15-venv"),
        ({"dnf": ""}, [], "sudo dnf install python3.15"),
        ({"brew": ""}, [], "brew install python@3.15"),
        ({}, [], "uv/install.sh"),
        ({"uv": 'echo "uv $*"; exit 1'}, [], "uv venv --quiet --seed --python >=3.15 .venv"),
        ({"uv": ""}, ["PYTHON=python3"], "PYTHON=python3 is not Python 3.15"),
    ],
)
def test_missing_interpreter_stops_with_a_fix(project, programs, arguments, message):
    done = run_with_old_python(project, programs, *arguments)
    assert done.returncode == 2
    assert message in done.stderr
    assert not (project / ".venv").exists()
