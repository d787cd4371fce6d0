"""Finds pretrained models: in a local folder, or on the Hugging Face Hub."""

from collections.abc import Iterable
from pathlib import Path

from minrl.config import ModelConfig
from minrl.config.hub import download_model, locate_hub_model
from minrl.config.machine import check_model_on_hub, find_local_model_folder
from minrl.config.model import list_model_paths
from minrl.config.pretrained import (
    fetched_model_folder,
    resolve_hub_name,
)
from minrl.core.errors import ConfigError


def find_pretrained_model(model: ModelConfig) -> Path | None:
    """The model's folder, or its hub name as a path; None if the configuration asks for a toy model.

    Raises `MissingError` for a model that is neither here nor on the Hub.
    """
    folder = find_local_model_folder(model.path)
    if folder is not None or model.path is None:
        return folder
    check_model_on_hub(model.path)
    return locate_hub_model(model.path)


def download_hub_models(models: Iterable[ModelConfig]) -> None:
    """Downloads the pretrained and frozen models that are not here yet. Raises `MissingError` like `download_model`."""
    for path in list_model_paths(models):
        if find_local_model_folder(path) is None:
            download_model(path)


def fetch_model(name: str, runs_dir: Path) -> Path:
    """Downloads a model with a short name to the Hub's cache, and returns a link to it in `runs_dir`.

    A folder of that name stays, and the folder in the cache is returned instead.
    Raises `ConfigError` for an unknown name, and `MissingError` for a model that cannot be downloaded.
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
