"""The average of the weights: its value, that training does not notice it, and that it survives every kind of end."""

import logging
from collections.abc import Callable
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file
from torch import Tensor

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.directory import AVERAGED_POLICY_DIR, TrialIdentity, TrialRecord
from minrl.records.reevaluation import read_all_metric_lines, read_final_eval_settings, read_final_metrics
from minrl.records.stop_request import request_stop
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.run import run_trial
from tests.conftest import Minrl
from tests.ids import is_same_experiment
from tests.trainer.trial.evaluated_again import evaluate_again, read_scores

Train = Callable[..., TrialRecord]
AVERAGING = ("evaluation.final_k=4", "evaluation.average_power=2", "trainer.keep_policy_every=1")


@pytest.fixture(scope="module")
def train(tiny_config: Callable[..., TrialConfig], bases_dir: Path) -> Train:
    """Runs a trial of three steps in `path`, or interrupts it after step `until`."""

    def run(path: Path, *overrides: str, until: int | None = None) -> TrialRecord:
        config = tiny_config(*AVERAGING, *overrides)
        trial = run_trial(
            config, TrialIdentity("sweep", "grpo", 0, compute_trial_id(config)), path, bases_dir, tracking=None
        )
        list(islice(trial, None if until is None else until + 1))
        trial.close()
        return TrialRecord(path)

    return run


@pytest.fixture(scope="module")
def undisturbed(train: Train, tmp_path_factory: pytest.TempPathFactory) -> TrialRecord:
    return train(tmp_path_factory.mktemp("undisturbed") / "trial")


def weights(record: TrialRecord, folder: str, file: str = "model.safetensors") -> dict[str, Tensor]:
    return load_file(record.path / folder / file)


def results(record: TrialRecord) -> list[dict[str, float]]:
    return [
        {k: v for k, v in line.metrics.items() if not keys.is_machine_metric(k)}
        for line in read_all_metric_lines(record)
    ]


def assert_average(record: TrialRecord, shares: dict[str, float], file: str = "model.safetensors") -> None:
    """The averaged policy is the sum of these folders' weights times their shares, and not the last policy."""
    found, last = weights(record, AVERAGED_POLICY_DIR, file), weights(record, "policy", file)
    parts = [(share, weights(record, folder, file)) for folder, share in shares.items()]
    for name, weight in found.items():
        torch.testing.assert_close(weight, sum(share * each[name] for share, each in parts), rtol=0, atol=1e-6)
    assert max((found[name] - last[name]).abs().max() for name in found) > 1e-4


OF_THREE = {"policies/step_1": 1 / 9, "policies/step_2": 3 / 9, "policy": 5 / 9}  # (t^2 - (t - 1)^2) / 3^2


def test_the_steps_have_shares_by_the_power(undisturbed: TrialRecord) -> None:
    assert_average(undisturbed, OF_THREE)
    assert read_final_metrics(undisturbed)[keys.AVERAGE_POWER] == 2
    assert find_checksum_mismatches(undisturbed.path) == []


def test_training_and_the_last_policy_do_not_change(train: Train, undisturbed: TrialRecord, tmp_path: Path) -> None:
    plain = train(tmp_path, "evaluation.average_power=null")
    *steps, final = results(undisturbed)
    *plain_steps, plain_final = results(plain)
    assert plain_steps == steps
    # The greedy responses come from the averaged weights if there are any.
    assert {key: value for key, value in plain_final.items() if not fnmatchcase(key, "final/*/greedy_*")} == {
        key: value for key, value in final.items() if key.startswith(("final/", "base_final/"))
    }
    assert is_same_experiment(plain.config(), undisturbed.config())
    torch.testing.assert_close(weights(plain, "policy"), weights(undisturbed, "policy"), rtol=0, atol=0)
    assert not (tmp_path / AVERAGED_POLICY_DIR).exists()


@pytest.mark.parametrize("finished", [False, True], ids=["interrupted", "finished with fewer steps"])
def test_a_resumed_trial_has_the_same_average(
    train: Train, undisturbed: TrialRecord, tmp_path: Path, finished: bool
) -> None:
    first = train(tmp_path, "trainer.steps=2") if finished else train(tmp_path, until=2)
    assert first.checkpoint_step() == 2
    resumed = train(tmp_path)
    assert results(resumed) == results(undisturbed)
    torch.testing.assert_close(
        weights(resumed, AVERAGED_POLICY_DIR), weights(undisturbed, AVERAGED_POLICY_DIR), rtol=0, atol=0
    )
    assert [file.name for file in resumed.final_files()] == ["step_3.parquet"] * 3


def test_a_stopped_trial_averages_the_steps_that_it_took(train: Train, tmp_path: Path) -> None:
    train(tmp_path, until=1)
    request_stop(tmp_path, "enough")
    stopped = train(tmp_path, "trainer.checkpoint_every=5")
    assert read_all_metric_lines(stopped)[-1].step == 1
    torch.testing.assert_close(weights(stopped, AVERAGED_POLICY_DIR), weights(stopped, "policy"), rtol=0, atol=0)
    found = read_final_metrics(stopped)
    assert found["averaged/all/average_at_4"] == found["final/all/average_at_4"]


@pytest.mark.parametrize("before", ["null", "8"])
def test_a_checkpoint_without_this_average_gives_none(
    train: Train, tmp_path: Path, caplog: pytest.LogCaptureFixture, before: str
) -> None:
    train(tmp_path, "trainer.steps=2", f"evaluation.average_power={before}")
    with caplog.at_level(logging.WARNING):
        resumed = train(tmp_path)
    assert "evaluation.average_power=2" in caplog.text
    assert {key.partition("/")[0] for key in read_final_metrics(resumed)} == {"final", "base_final", keys.TIMING}
    assert not (tmp_path / AVERAGED_POLICY_DIR).exists()


@pytest.mark.long
@pytest.mark.parametrize("dtype", ["float32", "bfloat16"])
def test_with_lora_the_adapters_are_averaged_and_merged_later(
    dtype: str, train: Train, minrl: Minrl, tmp_path: Path, bases_dir: Path
) -> None:
    pytest.importorskip("peft")
    settings = ("model.lora_rank=2", "model.lora_merge=false", "optim.lr=0.01", f"engine.dtype={dtype}")
    record = train(tmp_path / "trial", *settings)
    assert_average(record, OF_THREE, "adapter/adapter_model.safetensors")
    at_once = read_scores(record)
    (tmp_path / ".bases").symlink_to(bases_dir)
    assert read_scores(evaluate_again(record, tmp_path / ".bases")) == at_once
    assert not list(record.path.rglob("model.safetensors"))
    assert minrl("model", "merge", "trial").returncode == 0
    assert read_scores(evaluate_again(record, tmp_path / ".bases")) == at_once


def test_fewer_responses_of_the_last_weights_change_no_other_result(
    train: Train, undisturbed: TrialRecord, tmp_path: Path
) -> None:
    record = train(tmp_path, "evaluation.last_weights_k=2")
    fewer, usual = results(record)[-1], results(undisturbed)[-1]
    assert is_same_experiment(record.config(), undisturbed.config())
    assert all(fewer[key] == value for key, value in usual.items() if not key.startswith("final/"))
    assert [key for key in fewer if key.startswith("final/all/average")] == ["final/all/average_at_2"]
    assert fewer["base_final/all/average_at_2"] == usual["base_final/all/average_at_4"]
    assert read_final_eval_settings(record) != read_final_eval_settings(undisturbed)
    with pytest.raises(ConfigError, match="last_weights_k=0"):
        train(tmp_path, "evaluation.last_weights_k=0")


def test_a_power_below_1_is_rejected(tiny_config: Callable[..., TrialConfig]) -> None:
    with pytest.raises(ConfigError, match=r"evaluation\.average_power=0\.25"):
        tiny_config("evaluation.average_power=0.25")
