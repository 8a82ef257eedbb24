"""Loads and runs two pretrained models locally: one for sentence similarity and one for contradiction detection.

The required libraries come from the `nli` extra. They are imported dynamically so that type checking gives the same
result whether or not the extra is installed.
"""

from collections.abc import Callable, Sequence
from importlib import import_module
from pathlib import Path
from typing import Any

from msgspec import Struct

from console.util.safe_output import clean_line

MAX_TOKENS = 128  # per sentence or sentence pair
SENTENCES_PER_BATCH = 16
MODEL_FILES = ("config.json", "tokenizer.json", "tokenizer_config.json", "special_tokens_map.json", "model.safetensors")


class LocalModelError(Exception):
    """Raised when the `nli` extra or a model is unavailable. The message explains how to fix the problem."""


class HubModel(Struct, frozen=True):
    """A Hugging Face model, pinned to the revision that the thresholds were tuned on."""

    repository: str
    revision: str
    size_mb: int

    @property
    def name(self) -> str:
        """The model name without the publisher prefix. Also used as the directory name."""
        return self.repository.partition("/")[2]


EMBEDDING_MODEL = HubModel("sentence-transformers/all-MiniLM-L6-v2", "1110a243fdf4706b3f48f1d95db1a4f5529b4d41", 90)
INFERENCE_MODEL = HubModel("cross-encoder/nli-deberta-v3-base", "6c749ce3425cd33b46d187e45b92bbf96ee12ec7", 750)


class LocalModels:
    """The embedding model and the inference model.

    Args:
        folder: Directory to load the models from. If None, they are loaded from Hugging Face.
        announce: Called with a message before a download starts.

    Raises:
        LocalModelError: If a library or model cannot be loaded.
    """

    name = INFERENCE_MODEL.name

    def __init__(self, folder: Path | None, announce: Callable[[str], None]) -> None:
        self._torch = _import_library("torch")
        logging = _import_library("transformers").logging
        logging.set_verbosity_error()
        logging.disable_progress_bar()
        embedding, inference = (locate_model(m, folder, announce) for m in (EMBEDDING_MODEL, INFERENCE_MODEL))
        self._tokenize_sentences, self._embed = _load_model(embedding, "AutoModel")
        self._tokenize_pair, self._infer = _load_model(inference, "AutoModelForSequenceClassification")
        labels = {str(label).lower(): index for index, label in self._infer.config.id2label.items()}
        if "contradiction" not in labels:
            raise LocalModelError(f"{inference} has no label 'contradiction'; put {INFERENCE_MODEL.repository} there")
        self._contradiction_index = labels["contradiction"]

    def measure_similarities(self, sentences: Sequence[str]) -> list[list[float]]:
        """Return the matrix of pairwise cosine similarities between the sentences."""
        sums = []
        for start in range(0, len(sentences), SENTENCES_PER_BATCH):
            batch = list(sentences[start : start + SENTENCES_PER_BATCH])
            tokens = self._tokenize_sentences(
                batch, padding=True, truncation=True, max_length=MAX_TOKENS, return_tensors="pt"
            )
            sums.append((self._embed(**tokens).last_hidden_state * tokens["attention_mask"][..., None]).sum(1))
        vectors = self._torch.nn.functional.normalize(self._torch.cat(sums))
        return list((vectors @ vectors.T).tolist())

    def score_contradiction(self, premise: str, hypothesis: str) -> float:
        """Return the probability, from 0 to 1, that the hypothesis contradicts the premise."""
        tokens = self._tokenize_pair(premise, hypothesis, truncation=True, max_length=MAX_TOKENS, return_tensors="pt")
        return float(self._infer(**tokens).logits.softmax(-1)[0, self._contradiction_index])


def locate_model(model: HubModel, folder: Path | None, announce: Callable[[str], None]) -> Path:
    """Return the directory that contains a model's files.

    If `folder` is None, the Hugging Face cache is used and the model is downloaded if necessary. Raises LocalModelError
    if the model is unavailable.
    """
    if folder is None:
        return _download_model(model, announce)
    path = folder / model.name
    for name in MODEL_FILES:
        if not (path / name).is_file():
            command = f"hf download {model.repository} {' '.join(MODEL_FILES)} --local-dir {path}"
            raise LocalModelError(f"{path / name} is missing; get it with `{command}`")
    return path


def _download_model(model: HubModel, announce: Callable[[str], None]) -> Path:
    hub = _import_library("huggingface_hub")
    hub.logging.set_verbosity_error()
    paths = [hub.try_to_load_from_cache(model.repository, name, revision=model.revision) for name in MODEL_FILES]
    if not all(isinstance(path, str) for path in paths):
        announce(f"downloading {model.repository} ({model.size_mb} MB) from Hugging Face")
        try:
            paths = [hub.hf_hub_download(model.repository, name, revision=model.revision) for name in MODEL_FILES]
        except Exception as error:  # the hub client raises transport errors that have no common base class
            raise LocalModelError(
                f"failed to download {model.repository} ({_describe_error(error.__cause__ or error)}); check the "
                "connection, or pass a local copy with --model-folder"
            ) from error
    return Path(paths[0]).parent


def _load_model(path: Path, model_class: str) -> tuple[Any, Any]:
    """Load a tokenizer and model from a directory, without running custom code or loading pickle files."""
    transformers = _import_library("transformers")
    options = {"local_files_only": True, "trust_remote_code": False}
    try:
        model = getattr(transformers, model_class).from_pretrained(path, use_safetensors=True, **options)
        return transformers.AutoTokenizer.from_pretrained(path, **options), model.requires_grad_(requires_grad=False)
    except Exception as error:  # the parsers raise a bare `Exception` for corrupt files
        raise LocalModelError(
            f"failed to load the model in {path} ({_describe_error(error)}); download it again"
        ) from error


def _import_library(name: str) -> Any:
    try:
        return import_module(name)
    except (ImportError, OSError) as error:
        raise LocalModelError(
            f"--local-model requires the nli extra ({_describe_error(error)}); run `pip install -e '.[nli]'` in the "
            "source directory"
        ) from error


def _describe_error(error: BaseException) -> str:
    return clean_line(str(error) or type(error).__name__, 120)
