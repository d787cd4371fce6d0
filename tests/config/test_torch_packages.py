"""A package for another PyTorch is named if it breaks the trainer."""

import subprocess
import sys

import pytest

from minrl.config import torch_packages
from minrl.core.errors import ConfigError

BROKEN = 'raise RuntimeError("operator torchvision::nms does not exist")'


def install(folder, name, code):
    (folder / f"{name}.py").write_text(code)
    (folder / f"{name}-0.26.0.dist-info").mkdir()
    (folder / f"{name}-0.26.0.dist-info" / "METADATA").write_text(f"Name: {name}\nVersion: 0.26.0\n")


@pytest.mark.parametrize("code", [BROKEN, "import os; os._exit(139)"])
def test_only_a_broken_package_that_is_imported_is_an_error(tmp_path, monkeypatch, code):
    install(tmp_path, "torchaudio", code)
    install(tmp_path, "torchvision", "")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(torch_packages, "TRAINER_IMPORTS", "import torchvision")
    torch_packages.check_torch_packages.__wrapped__()
    monkeypatch.setattr(torch_packages, "TRAINER_IMPORTS", "import torchvision, torchaudio")
    with pytest.raises(ConfigError, match="uninstall torchaudio,"):
        torch_packages.check_torch_packages.__wrapped__()


@pytest.mark.long
@pytest.mark.parametrize("command", ["sweep demo", "base"])
def test_a_command_names_a_leftover_torchvision(tmp_path, environment, command):
    install(tmp_path, "torchvision", BROKEN)
    variables = {**environment, "PYTHONPATH": f"{environment['PYTHONPATH']}:{tmp_path}"}
    arguments = [sys.executable, "-m", "minrl", *command.split()]
    result = subprocess.run(arguments, cwd=tmp_path, env=variables, capture_output=True, text=True)
    [line] = result.stderr.splitlines()
    assert result.returncode == 2
    assert "uninstall torchvision" in line
    assert not (tmp_path / "runs").exists()
