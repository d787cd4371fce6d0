"""What is told of a model before anything runs: in one line, by `minrl sweep FILE --dry-run` and `minrl train`."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.config.hub import find_cached_model_folder
from minrl.core.errors import ConfigError
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.trial.build import build_components
from minrl.trainer.trial.preflight import (
    check_data_and_warn,
    check_model_can_generate,
    check_task,
)

Minrl = Callable[..., subprocess.CompletedProcess[str]]
WITHOUT_SYSTEM = (
    "{% for m in messages %}{% if m.role == 'system' %}{{ raise_exception('System role not supported') }}{% endif %}"
    "[{{ m.role }}]{{ m.content }}{% endfor %}"
)
TASK = """
from minrl.core.rollout import Problem, Verdict

class Spoken:
    def __init__(self, system=None, longest=3):
        self.system, self.longest = system, longest
    def train(self):
        return [self.problem("train", i) for i in range(24)]
    def heldout(self):
        return [self.problem("heldout", i) for i in range(6)]
    def verify(self, problem, response):
        return Verdict.correct if response == problem.answer else Verdict.wrong
    def problem(self, kind, i):
        text = kind[0] + "1" * ((self.longest if i == 5 else 3) - 1)
        return Problem(f"{kind}{i}", text, "1", "set", "level", self.system)
"""


@pytest.fixture
def task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    (tmp_path / "spoken_task.py").write_text(TASK)
    monkeypatch.syspath_prepend(tmp_path)
    return ["task=own", "task.name=spoken_task:Spoken", "rollout.max_response_length=8"]


@pytest.fixture
def model(tmp_path: Path) -> Path:
    """A small model of 64 positions whose chat template has no place for a system text."""
    folder, tokenizer = tmp_path / "model", build_character_tokenizer()
    small = ["model.hidden_size=16", "model.intermediate_size=16", "model.num_layers=1", "model.num_heads=1"]
    build_model(compose([*small, "model.max_positions=64"]).model, tokenizer, seed=0).save_pretrained(folder)
    tokenizer.chat_template = WITHOUT_SYSTEM
    tokenizer.save_pretrained(folder)
    return folder


def without_ends(model: Path) -> None:
    for name, key in (
        ("config.json", "eos_token_id"),
        ("generation_config.json", "eos_token_id"),
        ("tokenizer_config.json", "eos_token"),
    ):
        content = json.loads((model / name).read_text())
        (model / name).write_text(json.dumps({**content, key: None}))


def told(result: subprocess.CompletedProcess[str]) -> str:
    """The one line of a refusal."""
    assert result.returncode == 2, result.stdout + result.stderr
    [line] = result.stderr.splitlines()
    return line


def test_template_without_a_system_role_is_rejected(minrl: Minrl, tmp_path: Path, task: list[str], model: Path) -> None:
    sweep = tmp_path / "spoken.yaml"
    overrides = [*task, "+task.params.system=Be brief.", f"model.path={model}"]
    sweep.write_text(
        f"name: spoken\nscale: tiny\noverrides: {json.dumps(overrides)}\n"
        "variants: {grpo: [algorithm=grpo]}\nseeds: [0]\n"
    )
    for refused in (minrl("sweep", str(sweep), "--dry-run"), minrl("train", *overrides, "--offline")):
        line = told(refused)
        assert f"the chat template of {model} does not take the prompt of problem heldout0" in line
        assert "System role not supported" in line
    assert not (tmp_path / "runs").exists()
    check_task(compose([*task, f"model.path={model}"]))


def test_model_without_an_eos_token_is_rejected(minrl: Minrl, tmp_path: Path, task: list[str], model: Path) -> None:
    check_model_can_generate(compose([*task, f"model.path={model}"]))
    without_ends(model)
    line = told(minrl("train", *task, f"model.path={model}", "--offline"))
    assert "names no EOS token" in line
    assert not (tmp_path / "runs").exists()


@pytest.mark.parametrize("base", ["path", "toy"])
def test_response_length_that_leaves_no_prompt_tokens_is_rejected(base: str, task: list[str], model: Path) -> None:
    start = f"model.path={model}" if base == "path" else "model.max_positions=64"
    check_model_can_generate(compose([*task, start, "rollout.max_response_length=63"]))
    with pytest.raises(ConfigError, match="max_response_length=64 leaves no room for a prompt in the 64 positions"):
        check_model_can_generate(compose([*task, start, "rollout.max_response_length=64"]))


@pytest.mark.long
@pytest.mark.parametrize(
    ("setting", "longest", "bound"),
    [
        ("rollout.max_prompt_length=30", 31, "rollout.max_prompt_length allows 30"),
        ("rollout.max_response_length=40", 25, "leave 24 after rollout.max_response_length=40"),
    ],
)
def test_long_prompts_are_reported_before_the_first_step(
    minrl: Minrl, tmp_path: Path, task: list[str], model: Path, setting: str, longest: int, bound: str
) -> None:
    (model / "chat_template.jinja").unlink()
    overrides = [*task, f"model.path={model}", setting, "trainer.steps=1", "rollout.prompts_per_step=4"]
    overrides += ["trainer.updates_per_step=1", "--offline"]
    line = told(minrl("train", *overrides, f"+task.params.longest={longest}"))
    assert "1 of 24 training problems have too long a prompt" in line
    assert f"of problem train5, has {longest} tokens" in line
    assert bound in line
    assert not (tmp_path / "runs").exists()
    assert minrl("train", *overrides, f"+task.params.longest={longest - 1}").returncode == 0


def test_sweep_trial_reports_long_prompts_before_loading_a_model(task: list[str], model: Path) -> None:
    (model / "model.safetensors").unlink()
    config = compose([*task, "+task.params.longest=70", f"model.path={model}", "rollout.prompts_per_step=4"])
    with pytest.raises(ConfigError, match="1 of 24 training problems"):
        build_components(config, model, LocalLauncher())


def test_the_toy_base_takes_no_longer_prompts_than_it_has_positions(task: list[str]) -> None:
    config = compose([*task, "+task.params.longest=60", "model.max_positions=64"])
    with pytest.raises(ConfigError, match=r"the 64 positions of the toy base .* leave 56"):
        check_data_and_warn(config)


def test_a_model_of_the_hub_is_checked_once_it_lies_in_the_cache(
    tmp_path: Path, task: list[str], model: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path / "hub"))
    config = compose([*task, "+task.params.system=Be brief.", "model.path=some/model"])
    check_task(config)  # nothing is known of it
    cached = tmp_path / "hub" / "models--some--model"
    (cached / "refs").mkdir(parents=True)
    (cached / "refs" / "main").write_text("abc")
    (cached / "snapshots").mkdir()
    model.rename(cached / "snapshots" / "abc")
    assert find_cached_model_folder("some/model") == cached / "snapshots" / "abc"
    with pytest.raises(ConfigError, match="System role not supported"):
        check_task(config)
    (cached / "snapshots" / "abc" / "tokenizer_config.json").unlink()
    assert find_cached_model_folder("some/model") is None, "half of it was downloaded"


def test_the_problems_of_a_task_are_made_once_for_all_trials_that_use_it() -> None:
    passed: set[str] = set()
    for override in ("algorithm.clip_ratio_high=0.3", "optim.lr=1e-5", "rollout.n=8"):
        check_task(compose(["scale=tiny", override]), passed)
        assert len(passed) == 1
    check_task(compose(["scale=tiny", "task.params.heldout_problems=8"]), passed)
    assert len(passed) == 2


def test_a_reward_that_the_task_cannot_give_is_refused(task: list[str]) -> None:
    with pytest.raises(ConfigError, match=r"algorithm.reward=score, but task spoken_task:Spoken does not grade"):
        check_task(compose([*task, "algorithm.reward=score"]))


@pytest.mark.parametrize("architecture", ["Qwen2ForSequenceClassification", "Qwen2Model", "BertForMaskedLM"])
def test_model_without_an_lm_head_is_rejected(architecture: str, model: Path, task: list[str]) -> None:
    """transformers would draw the missing head at random."""
    content = json.loads((model / "config.json").read_text())
    (model / "config.json").write_text(json.dumps({**content, "architectures": [architecture]}))
    with pytest.raises(ConfigError, match=f"is a {architecture}, which cannot generate text"):
        check_model_can_generate(compose([*task, f"model.path={model}"]))
