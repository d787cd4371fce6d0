"""The forecast compared with published runs of other trainers: the table in benchmarks/studies/work.md.

The settings are those of each run, as far as they are published. Sources are in the table.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.memory import GIB
from minrl.trainer.trial.forecast.scenarios import MeanTokenLengths, build_forecast_scenarios

PAGE = Path(__file__).parents[4] / "benchmarks" / "studies" / "work.md"
MODELS = Path(__file__).with_name("published_models")
# They let vLLM sleep, score and recompute everything, and share no prompts.
AS_OTHER_TRAINERS = [
    "rollout.sleep=true",
    "rollout.score_problems=null",
    "engine.fit_to_gpu=false",
    "engine.attention=flash",
]
SHARDED = [
    "scale=paper_qwen_7b",
    "rollout.gpu_memory_utilization=0.5",
    *AS_OTHER_TRAINERS,
    "task.params.train=data/other",
    "rollout.prompts_per_step=1024",
    "trainer.updates_per_step=4",
]
KEPT = ["engine.gradient_checkpointing=false"]
GSM8K = ["rollout.max_prompt_length=512", "rollout.max_response_length=1024"]
LLAMA_8B = f"model.path={MODELS / 'llama_8b'}"


def trl(model: str) -> list[str]:
    """Four responses of up to 1,024 tokens to one prompt of up to 2,048, whose logits are all in memory at once.

    Each has its own prompt.
    """
    passes = [
        "engine.gradient_checkpointing=false",
        "engine.micro_batch_tokens=12288",
        "engine.logit_chunk_tokens=4096",
    ]
    size = ["rollout.n=4", "rollout.prompts_per_step=1", "rollout.max_prompt_length=2048", "trainer.updates_per_step=1"]
    sampler = ["rollout=transformers", "rollout.sleep=false", "resources.accelerator=a100-80gb"]
    return ["scale=one_gpu", f"model.path={MODELS / model}", "engine.attention=flash", *passes, *size, *sampler]


@dataclass(frozen=True)
class Run:
    """lengths: mean ones. published: seconds of a step and of its phases, or the peak memory in GiB."""

    overrides: list[str]
    lengths: MeanTokenLengths
    published: dict[str, float]


RUNS = {
    "Qwen2-7B, verl": Run(
        [*SHARDED, *KEPT, "engine.offload=all", "rollout.n=5", *GSM8K, "resources.accelerator=h20-96gb"],
        MeanTokenLengths(92.5, 198.2),
        {"sampling": 44.7, "scoring": 51.0, "updates": 75.5},
    ),
    "Qwen2.5-0.5B, verl": Run(
        [*SHARDED, "model=qwen2_5_0_5b_instruct", "engine.ranks=4", "rollout.n=5", *GSM8K],
        MeanTokenLengths(102.5, 325.0),
        {"sampling": 74.0, "scoring": 7.0, "updates": 14.3},
    ),
    "Llama-3.1-8B, NeMo RL": Run(
        [*SHARDED, *KEPT, LLAMA_8B, "engine.ranks=16", "rollout.n=2", "rollout.max_response_length=3584"],
        MeanTokenLengths(190, 829),
        {"step": 92.8},
    ),
    "Qwen2.5-Math-1.5B, verl": Run(
        [
            "scale=paper_qwen_1_5b",
            "rollout.gpu_memory_utilization=0.6",
            *AS_OTHER_TRAINERS,
            "engine.ranks=8",
            "resources.accelerator=rtxa6000-48gb",
            "rollout.prompts_per_step=128",
            "rollout.n=8",
            "rollout.max_response_length=2560",
            "trainer.updates_per_step=1",
        ],
        MeanTokenLengths(126.7, 718.3),
        {"sampling": 70.25, "scoring": 12.52, "updates": 26.14},
    ),
    "Qwen2-7B-Instruct, verl": Run(
        [*SHARDED, *GSM8K, "rollout.n=5", "rollout.gpu_memory_utilization=0.6"],
        MeanTokenLengths(93.6, 188.3),
        {"sampling": 25.83, "scoring": 13.03, "updates": 33.53},
    ),
    "Qwen3-0.6B, TRL": Run(trl("qwen_0_6b"), MeanTokenLengths(1000, 500), {"memory": 48.1}),
    "Qwen3-1.7B, TRL": Run(trl("qwen_1_7b"), MeanTokenLengths(1000, 500), {"memory": 76.3}),
}


@pytest.fixture(autouse=True)
def without_answer_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """The published times leave them out."""
    monkeypatch.setattr("minrl.trainer.trial.forecast.compute_time.CHECK_SECONDS", 0.0)


def rows(run: Run) -> Iterator[list[str]]:
    """Of the table: what, published, forecast, deviation."""
    found = estimate_trial_resources(compose(run.overrides), lengths=run.lengths)
    seconds = found.seconds
    assert seconds is not None
    phases = {"sampling": seconds.sample, "scoring": seconds.score, "updates": seconds.update, "step": seconds.step}
    for what, published in run.published.items():
        forecast = found.memory.peak / GIB if what == "memory" else phases[what]
        unit = "GiB" if what == "memory" else "s"
        deviation = f"{forecast / published - 1:+.0%}"
        yield [what, f"{published:.0f} {unit}", f"{forecast:.0f} {unit}", deviation]


@pytest.mark.parametrize("name", RUNS)
def test_the_page_shows_how_the_forecast_deviates_from_published_runs(name: str) -> None:
    _, _, phases = PAGE.read_text().partition("### Each phase")
    lines = [line for line in phases.splitlines() if line.startswith(f"| {name}")]
    assert [[cell.strip() for cell in line.split("|")][-5:-1] for line in lines] == list(rows(RUNS[name]))


def forecast_step(name: str, lengths: MeanTokenLengths | None = None) -> tuple[float, float]:
    """The range of a step's seconds. Without `lengths`, the forecast knows only the run's settings."""
    seconds = estimate_trial_resources(compose(RUNS[name].overrides), lengths=lengths).seconds_range
    assert seconds is not None
    return seconds[0].step, seconds[1].step


@pytest.mark.parametrize("name", [name for name, run in RUNS.items() if "memory" not in run.published])
def test_the_range_contains_the_steps_of_public_runs_except_the_documented_misses(name: str) -> None:
    measured = sum(RUNS[name].published.values())
    low, high = forecast_step(name)
    is_documented_miss = name in ("Qwen2-7B, verl", "Qwen2.5-0.5B, verl")
    assert (low < measured < high) != is_documented_miss
    assert f"| {measured:.0f} s | {low:.0f} to {high:.0f} s |" in PAGE.read_text()


def test_half_the_limit_would_miss_a_public_run() -> None:
    name = "Qwen2-7B-Instruct, verl"
    low, _ = forecast_step(name, MeanTokenLengths(128, 1024 / 2))
    assert low > 1.5 * sum(RUNS[name].published.values())


def assume_responses(name: str, *overrides: str) -> list[float]:
    return [
        scenario.lengths.response for scenario in build_forecast_scenarios(compose([*RUNS[name].overrides, *overrides]))
    ]


def test_the_assumed_lengths_are_those_of_the_logs() -> None:
    assert assume_responses("Qwen2.5-Math-1.5B, verl") == pytest.approx([582.5, 718.3, 894.2], rel=0.01)
    assert assume_responses("Qwen2-7B-Instruct, verl")[0] == pytest.approx(188.3, rel=0.01)


@pytest.mark.parametrize("limit", [8, 512, 4096, 32768])
def test_the_assumed_lengths_are_in_order_and_within_the_limit(limit: int) -> None:
    short, expected, long = assume_responses("Qwen2.5-Math-1.5B, verl", f"rollout.max_response_length={limit}")
    assert 0 < short < expected < long <= limit
