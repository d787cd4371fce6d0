"""Finds pretrained models: in a local folder, on the Hugging Face Hub, or as a copy from an earlier release."""

from __future__ import annotations

from pathlib import Path

from minrl.core.errors import ConfigError, MissingError
from minrl.core.files import read_json
from minrl.trainer.config import ModelConfig
from minrl.trainer.config.hub import download_model
from minrl.trainer.config.machine import check_model_on_hub, find_local_model_folder
from minrl.trainer.config.pretrained import (
    HUB_NAMES,
    LEGACY_COPY_FILE,
    LEGACY_COPY_HASHES,
    fetched_model_folder,
    resolve_hub_name,
)
from minrl.trainer.custom_code.file_hashes import hash_files, list_files_recursively


def find_pretrained_model(model: ModelConfig, runs_dir: Path) -> Path | None:
    """The model's folder, or its hub name as a path; None if the configuration asks for a toy model.

    Raises `MissingError` for a model that is neither here nor on the Hub, and `ConfigError` for a copy that has
    changed.
    """
    if model.fetched is not None:
        return _require_installed_copy(model.fetched, runs_dir)
    folder = find_local_model_folder(model.path)
    if folder is not None or model.path is None:
        return folder
    check_model_on_hub(model.path)
    return Path(model.path)


def fetch_model(name: str, runs_dir: Path) -> Path:
    """Downloads a model with a short name to the Hub's cache, and returns a link to it in `runs_dir`.

    If an earlier release installed a copy there, the copy stays for its trials, and the folder in the cache is
    returned. Raises `ConfigError` for an unknown name, and `MissingError` for a model that cannot be downloaded.
    """
    folder, link = download_model(resolve_hub_name(name)), fetched_model_folder(name, runs_dir)
    if link.exists() and not link.is_symlink():
        return folder
    try:
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(folder)
    except OSError as error:
        raise ConfigError(f"{link} cannot be written ({error.strerror}): the model is in {folder}") from error
    return link


def _require_installed_copy(name: str, runs_dir: Path) -> Path:
    """The folder of a copy that an earlier release installed.

    Raises `MissingError` if it is missing, and `ConfigError` if it has changed: its trials cannot start from other
    weights.
    """
    folder = fetched_model_folder(name, runs_dir)
    advice = f"restore that folder, or start a new trial with model.path={HUB_NAMES[name]}"
    try:
        record = read_json(folder / LEGACY_COPY_FILE)
    except (OSError, ValueError) as error:
        raise MissingError(f"{folder}, the model that this trial started from, is missing: {advice}") from error
    files = hash_files(list_files_recursively(folder, (".*", "README.md", LEGACY_COPY_FILE)))
    if (record.get("sha256"), record.get("files")) != (LEGACY_COPY_HASHES[name], files):
        raise ConfigError(f"{folder}, the model that this trial started from, has changed: {advice}")
    return folder.resolve()
