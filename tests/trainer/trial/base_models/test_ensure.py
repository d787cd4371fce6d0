import json
import os
import socket
import statistics
import string
from collections.abc import Callable
from pathlib import Path

import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.trainer.models.build import build_character_tokenizer
from minrl.trainer.recording.trial_ids import base_model_hash
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from tests.trainer.trial.base_models.sampled_groups import sample_groups_by_level

Compose = Callable[..., TrialConfig]
QUICK = ("model.base.skill_steps=4", "model.base.habit_steps=2")


def weights(folder: Path) -> bytes:
    return (folder / "model.safetensors").read_bytes()


def test_a_base_depends_on_its_seed_alone(tiny_config: Compose, tmp_path: Path) -> None:
    threads = torch.get_num_threads()
    first = ensure_base_model(tiny_config(*QUICK), tmp_path / "a")
    torch.rand(3)  # whatever else this process draws
    again = ensure_base_model(tiny_config(*QUICK, "seed=7", "algorithm=grpo"), tmp_path / "b")
    other = ensure_base_model(tiny_config(*QUICK, "model.base_seed=1"), tmp_path / "a")
    assert torch.get_num_threads() == threads
    assert first.name == again.name != other.name
    assert weights(first) == weights(again) != weights(other)
    assert (first / "report.json").read_bytes() == (again / "report.json").read_bytes()


def test_a_base_that_is_there_is_not_trained_again(tiny_config: Compose, tmp_path: Path) -> None:
    config = tiny_config(*QUICK)
    folder = ensure_base_model(config, tmp_path)
    before = (folder / "model.safetensors").stat().st_mtime_ns
    # A process of this id has died while it trained the base.
    leftover = tmp_path / f".{folder.name}.{socket.gethostname()}.{os.getpid()}.tmp"
    leftover.mkdir()
    assert ensure_base_model(config, tmp_path) == folder == tmp_path / base_model_hash(config)
    assert (folder / "model.safetensors").stat().st_mtime_ns == before


@pytest.mark.long
def test_a_base_solves_easy_problems_and_no_far_ones(tiny_config: Compose, bases_dir: Path) -> None:
    config = tiny_config()
    accuracy = {
        level: statistics.mean(group.num_correct / 4 for group in groups)
        for level, groups in sample_groups_by_level(config, ensure_base_model(config, bases_dir)).items()
    }
    assert accuracy["one"] > 0.3
    assert accuracy["far2"] < 0.1


@pytest.mark.parametrize(("preset", "family"), [("tiny_qwen2", "qwen2"), ("tiny_llama", "llama")])
def test_a_base_loads_as_any_model_of_its_family(
    preset: str, family: str, tiny_config: Compose, tmp_path: Path
) -> None:
    folder = ensure_base_model(tiny_config(f"model={preset}", *QUICK), tmp_path)
    model = AutoModelForCausalLM.from_pretrained(folder)
    tokenizer = AutoTokenizer.from_pretrained(folder)
    assert model.config.model_type == family
    assert model.config.eos_token_id == tokenizer.eos_token_id
    text = "12+7=19,19+5=24#24 a  Z~\n\n" + string.printable[:95]
    assert tokenizer.decode(tokenizer(text)["input_ids"]) == text
    assert len(tokenizer(text)["input_ids"]) == len(text), "one token a character"
    assert len(tokenizer) == model.config.vocab_size
    assert tokenizer(text)["input_ids"] == build_character_tokenizer()(text)["input_ids"]
    assert json.loads((folder / "report.json").read_text())["parameters"] == model.num_parameters()


def test_a_task_without_demonstrations_needs_a_model(
    tiny_config: Compose, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "silent.py").write_text(
        "class Silent:\n"
        "    def train(self): return []\n"
        "    def heldout(self): return []\n"
        "    def verify(self, problem, response): ...\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    config = tiny_config("task.name=silent:Silent")
    config.task.params.clear()
    with pytest.raises(ConfigError, match=r"task silent:Silent has no demonstrations .* set model\.path"):
        ensure_base_model(config, tmp_path / "bases")
