"""A policy is saved with what its base says of itself, file by file."""

import json
import os
import resource
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

import pytest
import torch
from transformers import AutoTokenizer

from minrl.config import ModelConfig, RolloutConfig
from minrl.core.files import reset_file_permissions, translate_disk_errors
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy, load_tokenizer
from minrl.trainer.models.generation_defaults import save_template_defaults
from minrl.trainer.models.saving import copy_base_model_files, save_model
from tests.hot_path import build_transformers

# As an instruction model has it: two ends, and settings for users that no sample of a training may take.
GENERATION = {"eos_token_id": [1, 40], "pad_token_id": 1, "do_sample": True, "temperature": 0.6, "top_k": 1}
SHAPE = ModelConfig(hidden_size=16, intermediate_size=16, num_layers=1, num_heads=1)


@pytest.fixture
def base(tmp_path: Path) -> Path:
    folder, tokenizer = tmp_path / "base", build_character_tokenizer()
    build_model(SHAPE, tokenizer, seed=0).save_pretrained(folder)
    tokenizer.pad_token, tokenizer.padding_side = None, "right"
    tokenizer.chat_template = {"default": "{{ messages[0]['content'] }}", "tool_use": "{{ tools }}"}
    tokenizer.save_pretrained(folder)
    (folder / "generation_config.json").write_text(json.dumps(GENERATION))
    return folder


@contextmanager
def files_of_at_most(size: int) -> Iterator[None]:
    """A write beyond it fails, as on a full disk."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


def test_a_full_disk_is_reported(tmp_path: Path) -> None:
    tokenizer = build_character_tokenizer()
    model = build_model(SHAPE, tokenizer, seed=0)
    for save in (model.save_pretrained, tokenizer.save_pretrained):
        with pytest.raises(OSError, match="File too large"), files_of_at_most(1024), translate_disk_errors(tmp_path):
            save(tmp_path / "policy")


def small_files(folder: Path) -> dict[str, bytes]:
    return {
        str(file.relative_to(folder)): file.read_bytes()
        for file in folder.rglob("*")
        if file.is_file() and file.name not in ("config.json", "model.safetensors")
    }


def test_a_policy_keeps_the_settings_of_its_base_after_sampling(base: Path, tmp_path: Path) -> None:
    policy, saved = load_policy(base, torch.float32), tmp_path / "policy"
    generator = build_transformers(policy, load_tokenizer(base), RolloutConfig(max_response_length=4))
    generator.sample([Problem("p", "1+1=", "2", "set", "level", chat=False)], 2, seed=0)
    policy.save_pretrained(saved)
    copy_base_model_files(base, saved)
    assert small_files(saved) == small_files(base)
    assert json.loads(small_files(saved)["generation_config.json"]) == GENERATION
    own, taken = (AutoTokenizer.from_pretrained(folder) for folder in (base, saved))
    assert taken.chat_template == own.chat_template
    assert taken.pad_token is None
    assert load_policy(saved, torch.float32).generation_config == policy.generation_config


def test_a_base_without_generation_settings_leaves_a_policy_without(base: Path, tmp_path: Path) -> None:
    (base / "generation_config.json").unlink()
    saved = tmp_path / "policy"
    load_policy(base, torch.float32).save_pretrained(saved)
    copy_base_model_files(base, saved)
    assert small_files(saved) == small_files(base)
    assert load_policy(saved, torch.float32).generation_config.eos_token_id == 1, "of its config.json"


@pytest.mark.parametrize("umask", [0o022, 0o007, 0o077])
def test_a_saved_model_is_as_readable_as_what_is_written_beside_it(tmp_path: Path, umask: int) -> None:
    before = os.umask(umask)
    try:
        build_model(SHAPE, build_character_tokenizer(), seed=0).save_pretrained(tmp_path)
        reset_file_permissions(tmp_path)
    finally:
        os.umask(before)
    modes = {path.name: path.stat().st_mode & 0o777 for path in tmp_path.iterdir()}
    assert "model.safetensors" in modes
    assert set(modes.values()) == {0o666 & ~umask}


SAVES = """
import sys
from importlib.util import find_spec
from pathlib import Path
from minrl.config import ModelConfig
from minrl.trainer.models.build import build_model, build_character_tokenizer
from minrl.trainer.models.saving import save_model
shape = ModelConfig(hidden_size=16, intermediate_size=16, num_layers=1, num_heads=1)
save_model(build_model(shape, build_character_tokenizer(), seed=0), Path(sys.argv[1]))
assert "deepspeed" not in sys.modules
assert find_spec("deepspeed")
"""


@pytest.mark.release
@pytest.mark.long
@pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed")
def test_saving_a_model_loads_no_deepspeed_and_leaves_it_to_be_found(tmp_path: Path) -> None:
    done = subprocess.run([sys.executable, "-c", SAVES, str(tmp_path)], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "model.safetensors").is_file()


def test_a_model_is_saved_with_given_weights_in_place_of_its_own(tmp_path: Path) -> None:
    model = build_model(SHAPE, build_character_tokenizer(), seed=0)
    save_model(model, tmp_path, {name: weight + 1 for name, weight in model.state_dict().items()})
    saved = load_policy(tmp_path, torch.float32).state_dict()
    assert all(torch.equal(saved[name], weight + 1) for name, weight in model.state_dict().items())


@pytest.mark.parametrize("in_own_files", [False, True])
def test_the_arguments_of_training_become_the_defaults_of_all_templates(tmp_path: Path, in_own_files: bool) -> None:
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = {"default": "\n{{ think }} {{ tone }}", "tool_use": "  {% if 1 %}{{ think }}{% endif %}"}
    tokenizer.save_pretrained(tmp_path, save_jinja_files=in_own_files)
    kwargs = {"think": False, "tone": "it's {{ é %}\n"}
    save_template_defaults(tmp_path, kwargs)
    chat = [{"role": "user", "content": "Q"}]
    for given in ({}, {"think": True}, {"chat_template": "tool_use"}):
        text = AutoTokenizer.from_pretrained(tmp_path).apply_chat_template(chat, tokenize=False, **given)
        assert text == tokenizer.apply_chat_template(chat, tokenize=False, **kwargs | given)
    load_tokenizer(tmp_path, kwargs)
