"""The training responses that a trial saves."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.records.directory import TrialRecord
from minrl.records.samples import read_parquet_rows
from minrl.records.tracking.contents import read_groups_table
from minrl.trainer.recording.recipes import build_recipe, is_same_recipe
from minrl.trainer.step.interface import Step
from tests.trainer.trial.test_run import policy, run, start, steps_taken

Train = Callable[..., TrialRecord]
Rows = list[dict[str, Any]]


@pytest.fixture(scope="module")
def train(tmp_path_factory: pytest.TempPathFactory, tiny_config: Callable[..., TrialConfig], bases_dir: Path) -> Train:
    return lambda *overrides: run(tiny_config(*overrides), tmp_path_factory.mktemp("groups") / "trial", bases_dir)


@pytest.fixture(scope="module")
def grpo(train: Train) -> TrialRecord:
    return train("algorithm=grpo")


def read_groups(record: TrialRecord) -> Rows:
    return [row for file in sorted((record.path / "groups").iterdir()) for row in read_parquet_rows(file)]


def list_problems(rows: Rows) -> list[tuple[int, str]]:
    return list(dict.fromkeys((row["step"], row["problem_id"]) for row in rows))


def hint_and_shape(step: Step) -> None:
    groups = step.sample()
    groups[0] += step.sample([replace(step.batch[0], prompt=f" {step.batch[0].prompt}")], 1)[0]
    for response in groups[0]:
        response.reward = 7.0 + response.correct
    step.assign(groups)
    for response in groups[1]:
        response.advantage = torch.arange(len(response.tokens)).float()
    step.update(groups[:2] + groups[3:])


def skip_two_problems(step: Step) -> None:
    step.update(step.assign(step.sample(step.batch[2:])))


def test_each_step_saves_four_groups_with_their_advantages(grpo: TrialRecord) -> None:
    rows = read_groups(grpo)
    assert [row["step"] for row in rows] == [1] * 16 + [2] * 16 + [3] * 16
    rewards, advantages = (torch.tensor([row[name] for row in rows]).view(-1, 4) for name in ("reward", "advantage"))
    expected = (rewards - rewards.mean(1, keepdim=True)) / (rewards.std(1, keepdim=True) + 1e-6)
    assert expected.any()
    torch.testing.assert_close(advantages, expected)
    table = read_groups_table(grpo)
    assert table is not None
    assert len(table["data"]) == len(rows)


@pytest.mark.parametrize("algorithm", ["raft", "dapo"])
def test_variants_share_half_of_the_problems_and_save_what_they_drop(
    algorithm: str, grpo: TrialRecord, train: Train
) -> None:
    rows = read_groups(train(f"algorithm={algorithm}"))
    ours, theirs = list_problems(rows), list_problems(read_groups(grpo))
    assert (ours[0::4], ours[1::4]) == (theirs[0::4], theirs[1::4])
    assert {row["kept"] for row in rows} == {True, False}
    for row in rows:
        verdicts = {other["verdict"] == "correct" for other in rows if list_problems([other]) == list_problems([row])}
        assert row["kept"] == (row["verdict"] == "correct" if algorithm == "raft" else len(verdicts) == 2)
        assert (row["advantage"] is not None) == row["kept"]
        assert "".join(row["pieces"]).startswith(row["response"])
        assert len(row["token_weights"]) == len(row["pieces"]) == row["tokens"]
        assert all(weight * (row["advantage"] or 0) >= 0 for weight in row["token_weights"])
        assert row["kept"] or not any(row["token_weights"])
    assert any(any(row["token_weights"]) for row in rows)


def test_mixed_groups_come_before_the_others(grpo: TrialRecord, train: Train) -> None:
    rows = read_groups(train("algorithm=grpo", "trainer.record_groups=8"))
    mixed = [key for key in list_problems(rows) if len({r["reward"] for r in rows if list_problems([r]) == [key]}) > 1]
    saved = list_problems(read_groups(grpo))
    for step in (1, 2, 3):
        shared, chosen = saved[4 * step - 4 : 4 * step - 2], saved[4 * step - 2 : 4 * step]
        candidates = [key for key in mixed if key[0] == step and key not in shared]
        assert chosen[: len(candidates)] == candidates[:2]
    assert mixed


def test_saving_changes_neither_the_weights_nor_the_trial(grpo: TrialRecord, train: Train) -> None:
    without = train("algorithm=grpo", "trainer.record_groups=0")
    assert not (without.path / "groups").exists()
    assert policy(without) == policy(grpo)
    assert is_same_recipe(build_recipe(without.config()), build_recipe(grpo.config()))


def test_saved_ratios_have_the_extremes_that_the_step_logs(train: Train) -> None:
    record = train("algorithm=grpo", "trainer.steps=1", "trainer.record_groups=8")
    rows, metrics = read_groups(record), list(record.metric_lines())[-1].metrics
    ratios = [ratio for row in rows for ratio in row["token_ratios"]]
    assert all(len(row["token_ratios"]) == row["tokens"] for row in rows)
    assert (min(ratios), max(ratios)) == pytest.approx((metrics[keys.ACTOR_RATIO_MIN], metrics[keys.ACTOR_RATIO_MAX]))
    assert min(ratios) < 1 < max(ratios)


def test_a_repeated_step_is_saved_once(grpo: TrialRecord, tmp_path: Path, bases_dir: Path) -> None:
    trial = start(grpo.config(), tmp_path, bases_dir)
    steps_taken(trial, 2)
    with pytest.raises(RuntimeError):
        trial.throw(RuntimeError("no checkpoint is written"))
    assert (tmp_path / "groups" / "step_1.parquet").exists()
    assert read_groups(run(grpo.config(), tmp_path, bases_dir)) == read_groups(grpo)


def test_a_step_function_saves_what_it_has_trained_on(train: Train) -> None:
    rows = read_groups(
        train(
            "algorithm=grpo", "trainer.steps=1", "trainer.record_groups=6", f"algorithm.step={__name__}:hint_and_shape"
        )
    )
    hinted, shaped, left_out = rows[:5], rows[5:9], rows[9:13]
    assert [row["prompt"].startswith(" ") for row in hinted] == [False] * 4 + [True]
    assert all(row["reward"] == 7 + (row["verdict"] == "correct") for row in hinted)
    for row in shaped:
        last = row["tokens"] - 1
        assert (row["advantage_min"], row["advantage"], row["advantage_max"]) == (0, last / 2, last)
    assert not any(row["kept"] for row in left_out)


def test_other_problems_replace_those_that_a_step_skips(grpo: TrialRecord, train: Train) -> None:
    record = train("algorithm=grpo", "trainer.steps=1", f"algorithm.step={__name__}:skip_two_problems")
    problems = list_problems(read_groups(record))
    assert len(problems) == 4
    assert not set(problems) & set(list_problems(read_groups(grpo))[:2])
