"""What the forecast counts of the savings on a GPU, and the comparison with TRL in benchmarks/studies/work.md."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks.gpu_hours import GPUS, README_FILE, compare_with_trl, format_table
from minrl.config import ModelConfig
from minrl.config.compose import compose
from minrl.trainer.sampling import vllm_sizes
from minrl.trainer.trial.forecast import compute_time
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.scenarios import MeanTokenLengths
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from tests.model_families import TEXT

PAGE = Path(__file__).parents[4] / "benchmarks" / "studies" / "work.md"
LENGTHS = MeanTokenLengths(prompt=80, response=100)
NO_KL = "algorithm.kl_loss_coef=0"


def count_trained_tokens(*settings: str, shares_prompts: bool = True) -> float:
    config = compose([*README_FILE, *settings])
    shape = replace(read_decoder_shape(config.model), shares_prompts=shares_prompts)
    return compute_time.estimate_step_work(config, shape, LENGTHS).tokens


def test_a_shared_prompt_counts_once_for_its_group() -> None:
    assert count_trained_tokens() == 64 * (80 + 8 * 100)
    in_fours = 128 * (80 + 4 * 100)  # the three copies of a prompt take between 1 and 20 tokens of the budget
    assert (
        count_trained_tokens("engine.micro_batch_tokens=500")
        < in_fours
        < count_trained_tokens("engine.micro_batch_tokens=481")
    )
    assert count_trained_tokens("engine.attention=flash") == count_trained_tokens(shares_prompts=False) == 512 * 180


@pytest.mark.parametrize(("model_type", "shares"), [("qwen3", True), ("olmo2", False)])
def test_the_family_decides_whether_prompts_are_shared(model_type: str, shares: bool, tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text(json.dumps(TEXT | {"model_type": model_type}))
    assert read_decoder_shape(ModelConfig(str(tmp_path))).shares_prompts == shares


@pytest.mark.parametrize(
    ("settings", "share"),
    [
        ([NO_KL], 0.5),
        ([], 1),
        ([NO_KL, "algorithm.entropy_coeff=0.01"], 1),
        ([NO_KL, "algorithm.baseline=batch_mean", "algorithm.normalize=none"], 1),
        ([NO_KL, "algorithm=dapo"], 1),
    ],
)
def test_only_groups_with_a_gradient_count(settings: list[str], share: float) -> None:
    assert count_trained_tokens(*settings) == share * count_trained_tokens()


def test_sampling_follows_the_limit_of_running_responses(monkeypatch: pytest.MonkeyPatch) -> None:
    config = compose([*README_FILE, "resources.accelerator=rtx4090-24gb"])
    at_once = estimate_trial_resources(config).seconds
    monkeypatch.setattr(vllm_sizes, "MAX_RUNNING", 128)
    assert estimate_trial_resources(config).seconds.sample > 1.2 * at_once.sample


def test_slow_checks_are_not_hidden(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compute_time, "CHECK_SECONDS", 1.0)
    seconds = estimate_trial_resources(compose(README_FILE), heldout=1000).seconds
    assert seconds.score == 512
    assert 19_000 < seconds.final < 21_000, "2 responses of the last weights, 16 of the averaged ones, and a greedy one"


def test_on_the_gpu_of_the_scale_a_trial_takes_at_most_70_percent_of_trl() -> None:
    trl, ours, *_ = compare_with_trl(compose(README_FILE).resources.accelerator).values()
    assert sum(ours) <= 0.7 * sum(trl)


def test_the_page_has_the_present_forecast() -> None:
    assert format_table("rtx4090-24gb") in PAGE.read_text()


@pytest.mark.parametrize("gpu", GPUS)
def test_the_page_has_the_present_share_of_trls_hours(gpu: str) -> None:
    seconds = compare_with_trl(gpu, ())
    share = sum(seconds["minrl, TRL's algorithm"]) / sum(seconds["TRL's defaults"])
    assert f"{share:.2f} on `{gpu}`" in PAGE.read_text()
