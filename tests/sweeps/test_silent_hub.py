"""A cached model trains although the Hub accepts connections and never answers."""

import json
import select
import socket
import subprocess
import sys

import pytest

from minrl.config.compose import compose
from minrl.trainer.models.build import build_character_tokenizer, build_model
from tests.sweeps.conftest import SECOND_LONG
from tests.vllm_on_cpu import FEW_TOKENS

pytestmark = pytest.mark.long
COMMIT = "a" * 40


@pytest.fixture
def snapshot(tmp_path):
    repository = tmp_path / "hub" / "models--lab--toy"
    folder, tokenizer = repository / "snapshots" / COMMIT, build_character_tokenizer()
    tokenizer.save_pretrained(folder)
    shape = compose(["model.hidden_size=64", "model.num_heads=2", "model.num_layers=1"]).model
    build_model(shape, tokenizer, seed=0).save_pretrained(folder)
    (repository / "refs").mkdir()
    (repository / "refs" / "main").write_text(COMMIT)
    (repository / "trees").mkdir()  # as after `hf download`
    listing = {file.name: {"size": file.stat().st_size, "blob_id": COMMIT} for file in folder.iterdir()}
    (repository / "trees" / f"{COMMIT}.json").write_text(json.dumps({"format_version": 1, "files": listing}))
    return folder


@pytest.fixture
def train(snapshot, tmp_path, environment):
    def run(*settings):
        common = [setting for setting in SECOND_LONG if not setting.startswith("model.")]
        common.append("rollout.max_response_length=32")  # the default of a Hub model exceeds the toy's positions
        command = [sys.executable, "-m", "minrl", "train", "--offline", "model.path=lab/toy", *common, *settings]
        with socket.create_server(("127.0.0.1", 0)) as hub:
            variables = {**environment, "HF_HUB_CACHE": str(tmp_path / "hub"), "HF_HUB_OFFLINE": "0", "no_proxy": "*"}
            variables |= {"HF_ENDPOINT": f"http://127.0.0.1:{hub.getsockname()[1]}", "HF_HUB_ETAG_TIMEOUT": "9999"}
            result = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=300)
            result.has_asked_hub = bool(select.select([hub], [], [], 0)[0])
            return result

    return run


@pytest.mark.parametrize("setting", ["model.lora_rank=2", pytest.param("rollout=vllm", marks=pytest.mark.vllm)])
def test_a_cached_model_trains(train, tmp_path, setting):
    result = train(setting, *FEW_TOKENS)
    assert result.returncode == 0, result.stderr
    assert not result.has_asked_hub
    assert list(tmp_path.glob("runs/single/*/policy/model.safetensors"))


def test_an_incomplete_copy_is_reported(train, snapshot):
    (snapshot / "model.safetensors").unlink()
    result = train()
    assert result.returncode == 2, result.stderr
    assert "incomplete" in result.stderr
    assert result.has_asked_hub
