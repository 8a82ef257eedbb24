"""Test the settings file: an error is one line that names file and field, and a missing file means the defaults.

An autouse fixture points `get_config_path()` at an empty temporary file.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from console.settings import SettingsError, get_config_path, load_settings


def test_no_file_means_defaults() -> None:
    get_config_path().unlink()
    settings = load_settings()
    assert settings.observe.poll == 2.0
    assert settings.safety.limit == 1
    assert settings.diagnose.auto == "rules"


def test_a_file_is_read() -> None:
    get_config_path().write_text('[observe]\npoll = 1.0\n[screen]\ntheme = "projector"\n[screen.keys]\nkill = "f12"\n')
    settings = load_settings()
    assert settings.observe.poll == 1.0
    assert settings.screen.theme == "projector"
    assert settings.screen.keys == {"kill": "f12"}


def test_a_number_may_have_a_unit() -> None:
    get_config_path().write_text(
        '[observe]\npoll = "500ms"\n[record]\ndays = "48h"\ntotal_megabytes = "2GB"\n'
        '[[alerts]]\nname = "a"\nto = "json://host"\nunacknowledged = "1h"\n'
    )
    settings = load_settings()

    assert settings.observe.poll == 0.5
    assert settings.record.days == 2
    assert settings.record.total_megabytes == 2048
    assert settings.alerts[0].unacknowledged == 60  # minutes


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[observe]\npoll = 'fast'\n", "observe.poll"),
        ("[record]\ndays = '2 GB'\n", "record.days: 2 GB is not a finite number of days; accepted units: ms, s"),
        pytest.param("[observe]\npoll = 0.01\n", "observe.poll must be", id="below the minimum"),
        ("[obsrve]\npoll = 1\n", "did you mean 'observe'"),
        ("[screen]\nthem = 'chaos'\n", "screen: unknown field 'them'; did you mean 'theme'"),
        ("[screen]\nnotify = 'bel'\n", "did you mean 'bell'? (available: off, bell, desktop)"),
        ("[[alerts]]\nname = 'a'\nto = 'x'\nsources = ['githib']\n", "did you mean 'github'"),
        ("[safety]\nlimit = 0\n", "safety.limit"),
        ("[github]\nreview = true\n", "github.review requires github.repository"),
        ("[diagnose]\nauto = 'always'\n", "diagnose.auto"),
        ("[diagnose]\ntimeout = '2h'\n", "diagnose.timeout and diagnose.silence must be 1 to 3600"),
        ("[diagnose]\napi = 'ollama'\n", "available: auto, anthropic, openai"),
        ("poll = = 1\n", "not TOML"),
        pytest.param("\xff\xfea", "save the file as UTF-8", id="UTF-16 BOM and half a character"),
        pytest.param("# caf\xe9\n", "line 1: not UTF-8", id="Latin-1"),
        pytest.param("x = " + "[" * 5000, "nested deeper", id="too deep to parse"),
        pytest.param("x = " + "[" * 60 + "]" * 60, "nested deeper", id="valid but too deep"),
        pytest.param("x = " + "9" * 5000, "not TOML", id="too many digits for Python"),
        ("[observe]\npoll = inf\n", "a number that exceeds 64 bits"),
        pytest.param("#" * 2_000_000, "too large for a config file", id="2 MB"),
    ],
)
def test_bad_file_is_a_one_line_error_with_its_path(text: str, message: str) -> None:
    get_config_path().write_bytes(text.encode("latin-1"))  # one byte per character
    with pytest.raises(SettingsError) as error:
        load_settings()
    assert message in str(error.value)
    assert str(get_config_path()) in str(error.value)
    assert "\n" not in str(error.value)


def test_folder_in_place_of_the_file_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "lab.toml").mkdir()
    with pytest.raises(SettingsError, match=r"lab\.toml"):
        load_settings(tmp_path / "lab.toml")


@pytest.mark.thorough
def test_session_starts_without_optional_imports() -> None:
    """To keep startup fast, the HTTP client, reports and experiments are not imported."""
    code = "import sys, console.session.live; print('\\n'.join(sys.modules))"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert not {"httpx", "anthropic", "chaoslib"} & set(loaded)
    assert not [m for m in loaded if m.startswith(("console.reports", "console.experiments", "console.sim"))]
