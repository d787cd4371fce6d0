"""A scale has its best settings: a hand-written file, a built-in sweep and a file from `minrl init` plan the same."""

import json
import re
from dataclasses import replace

import pytest
import yaml

import minrl
from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.config.evaluation import count_final_responses
from minrl.config.preset_files import list_presets
from minrl.sweeps.file.changes import SweepChanges, apply_sweep_changes
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.estimate.totals import forecast_sweep_totals
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.trial.forecast.compute_time import (
    count_eval_problems,
    count_planned_evaluations,
    sampler_batch_sizes,
)
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from tests.conftest import ROOT

PAPER_SCALES = [name for name in list_presets("scale") if name.startswith("paper_")]
RELEASED = r" Let's think step by step and output the final answer within \boxed{}."
VARIANTS = {"grpo": ["algorithm=grpo"], "raftpp": ["algorithm=raftpp"]}


def plan(spec):
    return expand_to_trials(spec, missing=[])


@pytest.fixture
def questions(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = (json.dumps({"question": f"What is {n} plus {n * n}?", "answer": str(n + n * n)}) for n in range(120))
    (tmp_path / "mine.jsonl").write_text("\n".join(rows))
    return "mine.jsonl"


@pytest.mark.parametrize(
    ("scale", "has_data"), [*((name, False) for name in PAPER_SCALES), ("one_gpu", True), ("smollm2_135m", True)]
)
def test_three_ways_to_a_sweep_plan_the_same(scale, has_data, questions, tmp_path):
    settings = (f"task.params.train={questions}",) if has_data else ()
    overrides = ["algorithm.loss_agg_mode=token_mean", *settings]  # the first is the design of the built-in study
    content = {"name": "hand", "scale": scale, "overrides": overrides, "variants": VARIANTS, "seeds": [0]}
    (tmp_path / "hand.yaml").write_text(yaml.safe_dump(content))
    changes = SweepChanges(scale, "0", tuple(VARIANTS), settings)
    built_in, _ = apply_sweep_changes(load_spec(find_sweep_file("positive_only")), changes)
    written = minrl.init("positive_only", *settings, scale=scale, variants=list(VARIANTS), seeds="0")
    by_hand, *others = (
        {trial.identity.variant: trial.config for trial in plan(spec)}
        for spec in (load_spec(tmp_path / "hand.yaml"), built_in, load_spec(written))
    )
    assert others == [by_hand, by_hand]


@pytest.mark.release
def test_the_readmes_gpu_file_has_the_forecast_of_the_file_from_init(questions, tmp_path):
    readme = (ROOT / "README.md").read_text()
    content = yaml.safe_load(re.search(r"```yaml\n(.*?)```", readme, re.DOTALL)[1])
    for change in re.search(r"set `(scale: .*?)`, and add `(overrides: .*?)`", readme).groups():
        content |= yaml.safe_load(change.replace("MODEL", "Qwen/Qwen2.5-Math-1.5B").replace("FILE", questions))
    (tmp_path / "readme.yaml").write_text(yaml.safe_dump(content))
    by_hand = load_spec(tmp_path / "readme.yaml")
    written = load_spec(minrl.init("positive_only", *content["overrides"], scale=content["scale"]))
    written = replace(written, variants=by_hand.variants, seeds=by_hand.seeds)
    totals = forecast_sweep_totals(plan(by_hand))
    assert totals == forecast_sweep_totals(plan(written))
    assert totals.disk_bytes / len(plan(by_hand)) == pytest.approx(2 * 4 * 1.54e9, rel=0.3)  # two models in float32


def eval_share_of_responses(config: TrialConfig, heldout: int | None) -> float:
    """The share of a trial's responses that its evaluations sample."""
    eval_config = config.evaluation
    problems, final = count_eval_problems(config, heldout)
    final_responses = final * count_final_responses(eval_config)
    responses = count_planned_evaluations(config) * problems * eval_config.k + final_responses
    trained = config.trainer.steps * sum(sampler_batch_sizes(config)) * config.rollout.n
    return responses / (responses + trained)


@pytest.mark.parametrize(
    ("scale", "heldout"), [("paper_qwen_7b", 1446), ("paper_llama_3b", 1446), ("paper_qwen_1_5b", 5000)]
)
def test_evaluation_is_at_most_a_fifth_of_the_responses(scale, heldout):
    config = compose([f"scale={scale}"])
    assert eval_share_of_responses(config, heldout) <= 0.2
    assert config.evaluation.final_k >= 16
    assert config.evaluation.final_problems is None


def test_evaluation_share_at_the_papers_settings():
    """31 evaluations with 4 responses, final ones with 2 and 32, and a greedy one, against 300 steps of 4,096."""
    evaluated = 1446 * (31 * 4 + 2 + 32 + 1)
    assert eval_share_of_responses(compose(["scale=paper_qwen_7b"]), 1446) == evaluated / (evaluated + 300 * 4096)


def test_the_forecast_includes_dynamic_sampling():
    def sampling(*settings):
        found = estimate_trial_resources(compose(["scale=paper_qwen_7b", *settings]))
        return found.work.responses, found.seconds.sample

    once, rounds = sampling("algorithm=grpo"), sampling("algorithm=dapo", "rollout.resample_ahead=false")
    ahead = sampling("algorithm=dapo")
    assert once[0] == 4096
    assert rounds[0] == pytest.approx(2 * 4096, rel=0.01)
    assert 2 * 4096 < ahead[0] < 2.1 * 4096
    assert once[1] < ahead[1] < rounds[1] / 2


@pytest.mark.parametrize("scale", PAPER_SCALES)
def test_the_papers_scales_have_the_authors_data_and_prompt_and_keep_little(scale):
    config = compose([f"scale={scale}"])
    params = config.task.params
    assert (params["train"], params["instruction"]) == ("data/numina_authors", RELEASED)
    assert params["system"].startswith("Please reason")
    assert (config.trainer.keep_state, config.model.lora_merge) == (False, False)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("task=gsm8k", {"train": "data/gsm8k_train", "system": None}),
        ("task.params.train=data/gsm8k", {"train": "data/gsm8k", "system": None, "instruction": RELEASED}),
        ("task.params.train=data/gsm8k task.params.system=Go", {"system": "Go"}),
        ("task.params.instruction=Go", {"train": "data/numina_authors", "instruction": "Go"}),
        ("task.params.chat=false", {"train": "data/numina_authors", "system": None}),
    ],
)
def test_the_data_and_prompt_of_the_user_stay(settings, expected):
    assert expected.items() <= compose(["scale=paper_qwen_7b", *settings.split()]).task.params.items()
