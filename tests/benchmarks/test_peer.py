"""Both sides of the comparison with TRL do the same, in turns."""

import dataclasses
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest
import torch

from benchmarks.against_trl import PART, SpeedCase, check_equal_token_counts, measure_case
from benchmarks.page import MINRL, TRL
from benchmarks.peer.check import compare_update_with_trl
from benchmarks.peer.ours import compose_workload_config
from benchmarks.peer.paragraphs import MIN_WORDS, Paragraphs
from benchmarks.peer.turns import BenchmarkWorker, SideError, run_alternating_rounds, start_workers
from benchmarks.peer.work import Coin, StepWorkload, read_workload, suppress_eos_token
from benchmarks.results import CPU_TIME, CsvResultWriter, read_measurements, select_values_by_round
from minrl.config import ModelConfig
from minrl.config.choices import Architecture
from minrl.config.compose import compose
from minrl.core.rollout import Verdict
from minrl.trainer.models.build import build_character_tokenizer, build_model
from tests.hot_path import build_native, build_transformers

LENGTH = 20
SHAPE = ModelConfig(hidden_size=32, intermediate_size=64, num_layers=2, num_heads=2, max_positions=128)
ECHO = "from benchmarks.peer.turns import serve; serve({'name': %r}, lambda: {'round': %r})"


@pytest.fixture(scope="module")
def work(tmp_path_factory: pytest.TempPathFactory) -> StepWorkload:
    folder = tmp_path_factory.mktemp("never_ending")
    tokenizer = build_character_tokenizer()
    suppress_eos_token(build_model(SHAPE, tokenizer, 0)).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return StepWorkload(str(folder), "benchmarks.peer.work:Coin", prompts=4, n=4, length=8, updates=2)


@pytest.mark.parametrize("tied", [True, False])
@pytest.mark.parametrize("family", list(Architecture))
@pytest.mark.parametrize("scale", [0.02, 0.5])
def test_a_never_ending_model_draws_full_responses_by_every_sampler(
    family: Architecture, tied: bool, scale: float
) -> None:
    shape = dataclasses.replace(SHAPE, architecture=family, tie_embeddings=tied, initializer_range=scale)
    tokenizer = build_character_tokenizer()
    model = suppress_eos_token(build_model(shape, tokenizer, 0))
    config = compose([f"rollout.max_response_length={LENGTH}"]).rollout
    problems = Coin().train()[:16]
    for sampler in (
        build_native(model, tokenizer, config, torch.float32),
        build_transformers(model, tokenizer, config),
    ):
        drawn = [rollout for group in sampler.sample(problems, 4, 0) for rollout in group]
        assert {len(rollout.response_ids) for rollout in drawn} == {LENGTH}
        assert tokenizer.eos_token_id not in {token for rollout in drawn for token in rollout.response_ids}
        assert len({token for rollout in drawn for token in rollout.response_ids}) > 20  # of 97: still random


def test_an_ordinary_model_of_that_size_does_end() -> None:
    tokenizer = build_character_tokenizer()
    config = compose([f"rollout.max_response_length={LENGTH}"]).rollout
    sampler = build_native(build_model(SHAPE, tokenizer, 0), tokenizer, config, torch.float32)
    drawn = [rollout for group in sampler.sample(Coin().train()[:16], 4, 0) for rollout in group]
    assert min(len(rollout.response_ids) for rollout in drawn) < LENGTH


def test_work_is_read_as_written_and_gives_the_trial_s_own_problems(work: StepWorkload, tmp_path: Path) -> None:
    again = read_workload(work.write(tmp_path / "work.json"))
    assert again == work
    assert [problem.id for problem in again.problems(2)] == [problem.id for problem in work.problems(2)]
    assert len(again.problems(2)) == 8
    config = compose_workload_config(work)
    assert (config.algorithm.clip_ratio_low, config.algorithm.clip_ratio_high) == (work.clip, work.clip)
    assert config.optim.warmup_updates == 0


def test_the_rewards_of_the_coin_mix() -> None:
    coin, problem = Coin(), Coin().train()[0]
    verdicts = [coin.verify(problem, str(number)) for number in range(100)]
    assert 30 < verdicts.count(Verdict.correct) < 70


def test_a_story_must_be_one_long_paragraph() -> None:
    task, story = Paragraphs(), " ".join(["word"] * MIN_WORDS)
    problem = task.train()[0]
    assert task.verify(problem, f"{story}\n") is Verdict.correct
    assert task.verify(problem, f"{story}\nMore.") is Verdict.wrong
    assert task.verify(problem, story.removeprefix("word")) is Verdict.wrong
    assert not {problem.prompt for problem in task.heldout()} & {problem.prompt for problem in task.train()}


@pytest.mark.long
def test_workers_run_in_alternating_order() -> None:
    commands: dict[str, Sequence[str]] = {name: [sys.executable, "-c", ECHO % (name, name)] for name in "ab"}
    with start_workers(commands, limit_s=60) as begun:
        assert [side.ready["name"] for side in begun] == ["a", "b"]
        taken = [(number, name, answer["round"]) for number, name, answer in run_alternating_rounds(begun, 60, most=2)]
    assert taken == [(1, "a", "a"), (1, "b", "b"), (2, "b", "b"), (2, "a", "a")]


@pytest.mark.long
def test_a_worker_that_exits_reports_why() -> None:
    with pytest.raises(SideError, match=r"broken ended: .*ValueError: for this"):
        BenchmarkWorker("broken", [sys.executable, "-c", "raise ValueError('for this')"], limit_s=60)


@pytest.mark.long
def test_a_minrl_round_reports_its_token_counts(work: StepWorkload, tmp_path: Path) -> None:
    file = str(work.write(tmp_path / "work.json"))
    with start_workers({"grpo": [sys.executable, "-m", "benchmarks.peer.ours", file]}, limit_s=200) as begun:
        answers = [answer for _, _, answer in run_alternating_rounds(begun, 30, most=2)]
    assert len(answers) == 2
    for answer in answers:
        check_equal_token_counts({"grpo": answer}, work)
        assert answer["processor"] == pytest.approx(sum(answer["phases"].values()))
        assert set(answer["phases"]) >= {"sampling", "scoring", "updating"}
    other = {**answers[0], "response_tokens": answers[0]["response_tokens"] - 1}
    with pytest.raises(RuntimeError, match="not the same work"):
        check_equal_token_counts({"grpo": answers[0], TRL: other}, work)


@pytest.mark.long
def test_updates_match_trl(work: StepWorkload, tmp_path: Path) -> None:
    same = compare_update_with_trl(work, Path(sys.executable), tmp_path)
    assert same.holds
    assert same.largest_loss > 1e-3  # at the first update it is zero on both sides


@pytest.mark.long
@pytest.mark.release
def test_the_benchmark_times_equal_token_counts(work: StepWorkload, tmp_path: Path) -> None:
    csv = tmp_path / "rounds.csv"
    measure_case(SpeedCase("small", work, fixed=True), Path(sys.executable), 0, tmp_path, CsvResultWriter(csv, PART))
    for side in (MINRL, TRL):
        assert select_values_by_round(read_measurements(csv), PART, "small", side, CPU_TIME)[1] > 0
