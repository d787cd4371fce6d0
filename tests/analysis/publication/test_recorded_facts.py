"""Each statement of the methods is computed again from the trials' folders."""

import re
from pathlib import Path

import pytest

from minrl import open_study
from minrl.config.required_passes import count_scored_problems
from minrl.core import keys
from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from tests.analysis.publication.reading import Page
from tests.conftest import Minrl
from tests.written_sweep import write_sweep

SHARED = ["algorithm=grpo", "task=math", "task.params.train=/data/sums.jsonl", "task.params.eval.gsm=gsm.jsonl"]
VARIANTS = {
    "old": [*SHARED, "optim.lr=1e-4", "optim.lr_scale=3"],
    "new": [*SHARED, "optim.lr=2e-4", "model.lora_rank=8", "algorithm.loss_agg_mode=token_mean"],
}


@pytest.fixture(scope="module")
def sweep(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return write_sweep(tmp_path_factory.mktemp("methods"), VARIANTS)


def read_methods(runs_dir: Path, **options) -> tuple[list[str], dict[str, str]]:
    """The sentences, and the table of settings."""
    paragraph, table = open_study("mine", runs_dir).publication("old", **options).methods().split("\n\n")
    return re.split(r"(?<=\.) ", paragraph), dict(line.split(": ", 1) for line in table.splitlines())


def read_logged(record: TrialRecord) -> dict[str, float]:
    return {key: value for line in read_all_metric_lines(record) for key, value in line.metrics.items()}


def test_the_table_has_the_settings_that_the_trials_have_recorded(sweep: Path) -> None:
    old, new = (TrialRecord(sweep / f"{variant}-0") for variant in VARIANTS)
    config, model = old.config(), new.config().model
    rates = [read_logged(record)[keys.ACTOR_LR] for record in (old, new)]
    tokens = [read_logged(TrialRecord(path))[keys.PERF_GENERATED_TOKENS] for path in sweep.glob("*-?")]
    assert rates[0] != config.optim.lr
    table = read_methods(sweep.parent)[1]
    assert table.pop("Model").lower().startswith(f"toy {config.model.architecture}")
    assert table == {
        "Algorithm preset": "grpo",
        "LoRA": f"not used for old; rank {model.lora_rank}, alpha {model.lora_alpha:g} for new",
        "Task": f"{config.task.name} ({', '.join(config.task.params['eval'])})",
        "Training data": Path(config.task.params["train"]).name,
        "Held-out data": "{} ({})".format(*next(iter(config.task.params["eval"].items()))),
        "Planned training steps": str(config.trainer.steps),
        "Prompts per step": str(config.rollout.prompts_per_step),
        "Responses per prompt": str(config.rollout.n),
        "Token limit of a response": str(config.rollout.max_response_length),
        "Temperature in training": f"{config.rollout.temperature:g}",
        "Temperature in evaluation": f"{config.evaluation.temperature or config.rollout.temperature:g}",
        "Updates per step": str(config.trainer.updates_per_step),
        "Optimizer": config.optim.optimizer,
        "Learning rate": f"{rates[0]:g} for old; {rates[1]:g} for new",
        "Learning rate schedule": f"{config.optim.schedule}, after a warm-up of {config.optim.warmup_updates} updates",
        "Advantage baseline": "group mean",
        "Advantage normalization": "group std",
        "Clip range": "0.8 to 1.2",
        "KL coefficient": str(config.algorithm.kl_loss_coef),
        "Loss": "divided by each response's length, and averaged over the responses for old; averaged over all tokens "
        "for new",
        "Tokens generated in a run's training": f"{min(tokens):,.0f} to {max(tokens):,.0f}",
    }


def test_each_sentence_follows_from_the_folders(sweep: Path) -> None:
    records = [TrialRecord(path) for path in sorted(sweep.glob("old-?"))]
    seeds, logged = [record.identity().seed for record in records], read_logged(records[0])
    [responses] = [key.rpartition("_")[2] for key in logged if key.startswith("averaged/all/average_at_")]
    assert {str(TrialRecord(path).status().state) for path in sweep.glob("*-?")} == {"done"}
    rollout = records[0].config().rollout
    scored = count_scored_problems(rollout.score_problems, rollout.prompts_per_step)
    assert read_methods(sweep.parent, details=True)[0] == [
        "We compared new with the baseline old.",
        "Each run was trained with the settings in the table below.",
        "new differs from old in LoRA (rank 8, alpha 32), learning rate (0.0002) and loss (averaged over all tokens).",
        f"Each variant has {len(seeds)} runs (seeds {min(seeds)}-{max(seeds)}).",
        "The main endpoint is the held-out accuracy of averaged weights.",
        "We also report the late training accuracy, the late entropy, the late KL to the base and the held-out "
        "accuracy of last weights.",
        "The averaged weights are a weighted mean of the trained parameters over all steps, in which the first "
        f"fraction x of the steps has the total weight x to the power of {logged[keys.AVERAGE_POWER]:g}.",
        f"The evaluation after training sampled {responses} responses to each of "
        f"{logged['final/all/problems']:.0f} held-out problems.",
        f"We also report the greedy accuracy of averaged weights and the held-out pass@{responses} of averaged "
        "weights, without a test.",
        f"Entropy and KL were measured on a random sample of {scored} of each step's "
        f"{rollout.prompts_per_step} problems.",
        "Late values are means over the last quarter of the steps.",
        "We paired runs by seed, and used a two-sided paired t test.",
        "We call a difference significant at the 5% level, without correction for the number of endpoints.",
        "Confidence intervals have a level of 95%, and are not corrected for multiple comparisons.",
        "We excluded no runs from the reported results.",
        "No complete run collapsed, that is, ended far below its own peak or the other runs of its variant.",
        "No tuning of hyperparameters is recorded.",
    ]


@pytest.mark.parametrize(
    ("metric", "heading", "evaluation"),
    [
        ("pass@2", "Held-out pass@2 of averaged weights (%)", "sampled 4 responses to each of 64"),
        ("greedy", "Greedy accuracy of averaged weights (%)", "decoded one greedy response to each of 64"),
        ("final/all/score", "final/all/score", "sampled 4 responses to each of 64"),
    ],
)
def test_the_final_evaluation_is_not_called_late(sweep: Path, metric: str, heading: str, evaluation: str) -> None:
    publication = open_study("mine", sweep.parent).publication("old", metrics=metric)
    assert Page(publication.table("md")).rows[0][2] == heading
    assert evaluation in publication.methods()
    assert not re.search(r"\blate\b", publication.table("md") + publication.methods(), re.IGNORECASE)


def test_a_learning_rate_that_no_update_has_reached_is_not_stated_alone(tmp_path: Path, minrl: Minrl) -> None:
    sweep = write_sweep(tmp_path, {name: ["optim.lr=1e-4", "optim.warmup_updates=64"] for name in VARIANTS}, seeds=1)
    reached = read_logged(TrialRecord(sweep / "old-0"))[keys.ACTOR_LR]
    assert reached < 1e-4
    assert read_methods(tmp_path)[1]["Learning rate"] == "0.0001 (the target of a warm-up that spans all steps)"
    assert (
        minrl("compare", "mine", "--runs-dir", str(tmp_path), "--against", "old", "--methods", "m.txt").returncode == 0
    )
    assert (tmp_path / "m.txt").read_text() == open_study("mine", tmp_path).publication("old").methods()


def test_failed_trials_best_values_and_further_evaluations_follow_from_the_folders(tmp_path: Path) -> None:
    scales, evaluations = [1, 3, 9], {"cold": ["evaluation.temperature=0.5"]}
    variants = {"old": SHARED, "new": [*SHARED, "algorithm.clip_ratio_high=0.3"]}
    sweep = write_sweep(tmp_path, variants, 5, {"optim.lr_scale": scales}, {("new", 4): "failed"}, True, evaluations)
    logged = {scale: [read_logged(TrialRecord(path)) for path in sweep.glob(f"old-{scale}-?")] for scale in scales}
    best = max(scales, key=lambda scale: sum(trial["averaged/all/average_at_4"] for trial in logged[scale]))
    tokens = [trial[keys.PERF_GENERATED_TOKENS] for trial in logged[best]]
    sentences, table = read_methods(tmp_path)
    assert table["Learning rate"] == f"{logged[best][0][keys.ACTOR_LR]:g}"
    assert table["Tokens generated in a run's training"] == f"{min(tokens):,.0f} to {max(tokens):,.0f}"
    text = " ".join(sentences)
    assert "we tuned the learning rate multiplier over 1, 3 and 9" in text
    assert "optim." not in text
    assert f"held-out accuracy: {best} for both " in text
    assert "diverged" not in text
    caption = open_study("mine", tmp_path).publication("old").table("md")
    assert f"best learning rate ({table['Learning rate']} for both old and new)" in Page(caption).text
    assert "scale" not in caption
    assert "Cold is a further benchmark, with evaluation.temperature=0.5." in sentences
    assert f"new seed 4 (ended early, last step {TrialRecord(sweep / f'new-{best}-4').status().step})" in text
    assert "No tuning" not in text


def test_a_missing_test_has_its_reason_and_no_advice(tmp_path: Path) -> None:
    write_sweep(tmp_path, {"old": SHARED, "new": [*SHARED, "evaluation.temperature=0.5"]})
    sentences, table = read_methods(tmp_path)
    assert any(sentence.endswith("another temperature (new: 0.5; old: 1).") for sentence in sentences)
    assert table["Temperature in evaluation"] == "1 for old; 0.5 for new"
    assert "--" not in " ".join(sentences)
