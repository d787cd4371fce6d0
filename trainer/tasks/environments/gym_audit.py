"""The results of an audit of all datasets in reasoning-gym, and checks of a user's settings for them.

`benchmarks/gym_audit.py` writes the results.
"""

import dataclasses
import importlib.util
import json
import warnings
from collections.abc import Mapping
from functools import cache
from importlib.metadata import version
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, MissingError, did_you_mean
from minrl.core.installation import format_install_command

AUDIT_FILE = Path(__file__).with_name("gym_audit.json")
RESERVED_SETTINGS = ("seed", "size")  # settings of a dataset that the task sets itself


@cache
def load_gym_audit() -> dict[str, Any]:
    """Loads the results, which list every dataset as usable or unusable.

    Their form is ``{"version", "usable": [...], "unusable": {<name>: <reason>}, ...}``.
    """
    content = json.loads(AUDIT_FILE.read_text())
    assert isinstance(content, dict)
    return content


def require_gym_version() -> str:
    """The version of reasoning-gym. Raises `MissingError` if it is not installed, or if another version was audited."""
    audited = load_gym_audit()["version"]
    install = format_install_command("reasoning-gym")
    if importlib.util.find_spec("reasoning_gym") is None:
        raise MissingError(f"this task needs reasoning-gym, which is not installed: {install}")
    installed = version("reasoning-gym")
    if installed != audited:
        raise MissingError(
            f"reasoning-gym {installed} is installed, and its datasets were tried in {audited}: {install}"
        )
    return installed


def check_dataset_name(name: object, key: str) -> str:
    """Raises `ConfigError` for a dataset that does not exist or is not usable."""
    usable, unusable = load_gym_audit()["usable"], load_gym_audit()["unusable"]
    # tests/upstream/test_reasoning_gym.py shows why some are not usable. If it fails, repeat the audit.
    if name in unusable:
        raise ConfigError(f"{key}: {name} of reasoning-gym is not usable: {unusable[name]}")
    if name not in usable:
        suggestion = did_you_mean(str(name), usable)
        page = "docs/reference/environments.md"
        raise ConfigError(f"{key}: reasoning-gym has no dataset {name!r}{suggestion}; {page} lists them")
    return str(name)


def check_dataset_config(name: str, config: object, key: str) -> dict[str, Any]:
    """The settings, checked with the dataset's dataclass.

    Raises `ConfigError` for unknown settings and invalid values.
    """
    if not isinstance(config, Mapping):
        raise ConfigError(f"{key}={config!r} are no settings: write {{<setting>: <value>}}")
    _, config_class = _load_dataset_registry()[name]
    known = sorted({field.name for field in dataclasses.fields(config_class)} - set(RESERVED_SETTINGS))
    for setting in config:
        if setting in RESERVED_SETTINGS:
            raise ConfigError(f"{key}.{setting}: the task gives it: set task.params.seed, or numbers of problems")
        if setting not in known:
            hint = did_you_mean(str(setting), known)
            raise ConfigError(f"{key}.{setting}: {name} has no such setting{hint}; it has {', '.join(known)}")
    try:
        settings = config_class(**config)
        if hasattr(settings, "validate"):  # some have none, and check when they are created
            settings.validate()
    except Exception as error:  # foreign code: may be an assertion, or a comparison of text with numbers
        raise ConfigError(f"{key}: {name} refuses these settings: {error or type(error).__name__}") from error
    return dict(config)


def _load_dataset_registry() -> Mapping[str, tuple[Any, Any]]:
    """The library's own table of datasets. Hides Python's warnings about the code of its dependencies."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", SyntaxWarning)
        from reasoning_gym.factory import DATASETS  # here, because it takes a second and no other task needs it
    registry: Mapping[str, tuple[Any, Any]] = DATASETS
    return registry
