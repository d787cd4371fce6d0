"""Loading a model fetches no kernels, and an error names its real cause."""

import json
import subprocess
import sys

import pytest
import torch
import transformers

from minrl.core.errors import ConfigError
from minrl.trainer.models.loading import build_meta_model, inspect_model, load_checked_model, load_hf_config
from tests.small_model import write_model


@pytest.mark.parametrize(("variables", "expected"), [({}, "NO"), ({"USE_HUB_KERNELS": "YES"}, "YES")])
def test_kernels_are_off_unless_the_user_turns_them_on(variables, expected, environment):
    del environment["USE_HUB_KERNELS"]
    script = "import os, minrl.trainer; print(os.environ['USE_HUB_KERNELS'])"
    assert (
        subprocess.check_output([sys.executable, "-c", script], env=environment | variables, text=True)
        == f"{expected}\n"
    )


def test_a_models_files_cannot_ask_for_a_kernel(tmp_path, monkeypatch):
    monkeypatch.setattr("transformers.integrations.hub_kernels.get_kernel", lambda name, **_: pytest.fail(name))
    file = write_model(tmp_path) / "config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"attn_implementation": "kernels-community/flash-attn2"}))
    model = load_checked_model(tmp_path, torch.float32)
    assert not model.use_kernels
    assert model.config._attn_implementation == "sdpa"
    assert not build_meta_model(load_hf_config(tmp_path)).use_kernels


def test_a_model_can_be_inspected_while_kernels_are_on(tmp_path, monkeypatch):
    write_model(tmp_path)
    monkeypatch.setenv("USE_HUB_KERNELS", "YES")
    assert inspect_model(tmp_path).model.device.type == "meta"


@pytest.mark.parametrize("kind", [ValueError, KeyError, ImportError, OSError])
def test_an_error_of_a_library_is_not_a_missing_model(kind, tmp_path, monkeypatch):
    def fail(*_, **__):
        raise kind("planted")

    write_model(tmp_path)
    monkeypatch.setattr(transformers.PreTrainedModel, "from_pretrained", fail)
    with pytest.raises(ConfigError, match=f"{transformers.__version__}.*{kind.__name__}.*planted") as raised:
        load_checked_model(tmp_path, torch.float32)
    assert "no model" not in str(raised.value)


@pytest.mark.parametrize("name", ["", "absent"])
def test_an_empty_or_absent_folder_is_a_missing_model(name, tmp_path):
    with pytest.raises(ConfigError, match="no model"):
        load_checked_model(tmp_path / name, torch.float32)
