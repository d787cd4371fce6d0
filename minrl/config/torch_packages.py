"""Finds a package that was built for another PyTorch. Installers leave it when they replace PyTorch.

minrl needs none of these packages, but transformers and peft import those that are installed.
"""

import subprocess
import sys
from functools import cache, partial
from importlib.machinery import PathFinder
from importlib.metadata import version

from minrl.config.check_cache import run_cached_check
from minrl.core.errors import ConfigError
from minrl.core.installation import format_uninstall_command

TORCH_PACKAGES = ("torchvision", "torchaudio", "torchcodec", "torchao")
TRAINER_IMPORTS = "from transformers import LlamaForCausalLM; import peft"


@cache
def check_torch_packages() -> None:
    """Raises `ConfigError` if one of `TORCH_PACKAGES` keeps the trainer from loading a model.

    Versions do not show this: the torchvision of the same release fails next to PyTorch's CPU build.
    """
    installed = [name for name in TORCH_PACKAGES if PathFinder.find_spec(name)]
    if installed:
        run_cached_check("torch-packages", installed, partial(_check_trainer_imports, installed))


def _check_trainer_imports(installed: list[str]) -> None:
    if _read_import_traceback(TRAINER_IMPORTS) is None:
        return
    tracebacks = {name: _read_import_traceback(f"import {name}") for name in installed}
    reasons = {name: text.strip().rpartition("\n")[2] for name, text in tracebacks.items() if text is not None}
    if reasons:  # otherwise the trial reports the error
        causes = " and ".join(f"{name} ({reason})" for name, reason in reasons.items())
        raise ConfigError(
            f"transformers cannot load models, because {causes} cannot be imported with PyTorch {version('torch')}: "
            f"run {format_uninstall_command(*reasons)}, or install minrl in a new environment"
        )


def _read_import_traceback(statement: str) -> str | None:
    """None if the import works. It has its own process, because a library for another PyTorch may crash it."""
    command = [sys.executable, "-P", "-c", statement]
    result = subprocess.run(command, capture_output=True, errors="replace")
    if result.returncode == 0:
        return None
    return result.stderr or f"exit code {result.returncode}"
