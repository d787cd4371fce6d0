"""Hashes of the contents of datasets and models."""

from functools import cache
from pathlib import Path

from minrl.config import ModelConfig
from minrl.config.machine import find_local_model_folder
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import file_hash, hash_files, hash_json, list_files_recursively

# Files and folders of a model that neither transformers nor vLLM opens. All others count, because there is no complete
# list of what they open: many kinds of tokenizers, shards named in an index, code named in a configuration.
IGNORED_MODEL_FILES = (
    # hidden, compiled, for people
    ".*",
    "__pycache__",
    "*.pyc",
    "*.md",
    "LICENSE*",
    "NOTICE*",
    # training logs
    "report.json",
    "trainer_state.json",
    "*_results.json",
    "runs",
    "checkpoint-*",
    "global_step*",
    # the state of a training run
    "optimizer.pt",
    "optimizer.bin",
    "scheduler.pt",
    "scaler.pt",
    "rng_state*.pth",
    "training_args.bin",
    "events.out.*",
    # the same model for other programs
    "onnx",
    "openvino",
    "coreml",
    "original",
    "metal",
    "*.gguf",
    "*.onnx",
    "*.onnx_data",
    "*.h5",
    "*.msgpack",
    "*.ot",
    "*.tflite",
)


def weights_hash(folder: Path) -> str:
    """16 hex digits over the weights in a model's folder, without its other files."""
    return hash_json({"weights": hash_files({file.name: file for file in sorted(folder.glob("*.safetensors"))})})


def pretrained_model_hash(model: ModelConfig) -> str | None:
    """The hash of a pretrained model before any training, in 16 hex digits; None for a toy base model."""
    folder = find_local_model_folder(model.path)
    if folder is not None:
        return _model_folder_hash(folder)
    return None if model.path is None else hash_json({"hub": model.path})


@cache
def hash_path_contents(path: Path) -> str:
    """The hash of a file or folder. A prepared dataset has it in its manifest, and reading the set verifies it."""
    if path.is_file():
        return file_hash(path)
    # Imported here because it brings pyarrow, which a trial without such data does not need.
    from minrl.trainer.data.prepared import MANIFEST_FILE, PREPARE_HINT, PROBLEMS_FILE, read_manifest

    if (path / MANIFEST_FILE).is_file() and (path / PROBLEMS_FILE).is_file():
        sha256 = (read_manifest(path) or {}).get("sha256")
        if not isinstance(sha256, str) or not sha256:
            raise ConfigError(f"{path / MANIFEST_FILE} is not the manifest of a dataset: {PREPARE_HINT} once more")
        return sha256
    return hash_json(hash_files(list_files_recursively(path)))


@cache
def _model_folder_hash(folder: Path) -> str:
    return hash_json(hash_files(list_files_recursively(folder, IGNORED_MODEL_FILES)))
