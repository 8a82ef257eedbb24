"""Test `synth --local-model`: its output, its errors, and the real models where they are installed.

`synth` finds contradictions in meeting notes. `REWORDED_PAIR` is one that only a model detects: "We test a restore
every month" and "We have never tried restoring from a backup". `FakeClassifier` is a mock model named "fake".
"""

import json
import sys
from importlib.util import find_spec
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from console.extras.synthesis import model_reader
from console.extras.synthesis.command import synth
from console.extras.synthesis.local_models import INFERENCE_MODEL, LocalModelError, locate_model
from console.model.exit_codes import ExitCode

from .fake_classifier import REWORDED_PAIR, FakeClassifier


def run_synth(folder: Path, *args: str, text: str = REWORDED_PAIR) -> Result:
    notes = folder / "notes.txt"
    notes.write_text(text)
    arguments = [*args, "--topic", "x", "--input", str(notes), "--out", str(folder / "out")]
    return CliRunner().invoke(synth, arguments, catch_exceptions=False)


@pytest.mark.parametrize("option", ["--local-model", "--model-folder=models"])
def test_anthropic_is_not_asked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, option: str) -> None:
    monkeypatch.setattr("console.extras.synthesis.command.LocalModels", lambda *_: FakeClassifier())
    # `model_reader` is the only caller of the remote model in `synth`.
    monkeypatch.setattr(model_reader, "find_contradictions", Mock(side_effect=AssertionError))

    misplaced_option = run_synth(tmp_path, option, "contradictions")
    assert "must follow the step name" in misplaced_option.stderr

    all_steps = run_synth(tmp_path, option, "--json")
    assert json.loads(all_steps.stdout)["found_by"] == ["local model: fake"]

    map_only = run_synth(tmp_path, "map", option)  # This step only draws a graph.
    assert "the local model was not used" in map_only.stdout


def test_only_the_option_needs_the_extra(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "torch", None)  # This makes `import torch` fail.
    result = run_synth(tmp_path, "--local-model")
    (line,) = result.stderr.splitlines()

    assert "pip install -e '.[nli]'" in line
    assert result.exit_code == ExitCode.UNREACHABLE
    assert not (tmp_path / "out").exists()
    assert "--local-model finds more" in run_synth(tmp_path).stdout


def test_a_missing_file_is_named_with_its_remedy(tmp_path: Path) -> None:
    with pytest.raises(LocalModelError, match=r"config\.json is missing; get it with `hf download"):
        locate_model(INFERENCE_MODEL, folder=tmp_path, announce=pytest.fail)


def test_only_a_model_outside_the_cache_needs_the_network(monkeypatch: pytest.MonkeyPatch) -> None:
    """`announce` is called before a download, so `pytest.fail` proves that none starts."""
    hub = Mock(hf_hub_download=Mock(side_effect=OSError("no route")))
    monkeypatch.setitem(sys.modules, "huggingface_hub", hub)
    with pytest.raises(LocalModelError, match=r"no route.*--model-folder"):
        locate_model(INFERENCE_MODEL, folder=None, announce=print)

    hub.try_to_load_from_cache.return_value = "cache/config.json"
    assert locate_model(INFERENCE_MODEL, folder=None, announce=pytest.fail) == Path("cache")


@pytest.mark.skipif(not all(map(find_spec, ("torch", "transformers"))), reason="the extra nli is not installed")
def test_the_real_models_find_a_pair_that_the_rules_miss(tmp_path: Path) -> None:
    text = f"{REWORDED_PAIR}\nCy: The backup job runs every night.\nDi: Staging is used on Fridays."
    result = json.loads(run_synth(tmp_path, "--local-model", "--json", text=text).stdout)
    assert result["pairs"] == [REWORDED_PAIR.splitlines()]
    assert result["found_by"] == ["local model: nli-deberta-v3-base"]
