"""What a trial writes, by hand and compared with real files."""

from pathlib import Path

import pytest
import torch

from minrl.config import OptimConfig
from minrl.config.compose import compose
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.recording.checkpoint import TrialProgress, save_checkpoint
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.forecast.compute_time import TimeEstimate
from minrl.trainer.trial.forecast.estimate import (
    DiskEstimate,
    estimate_disk_usage,
    estimate_saving_seconds,
    estimate_trial_resources,
)
from minrl.trainer.trial.forecast.scenarios import MeanTokenLengths
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

MILLION = 1_000_000
LENGTHS = MeanTokenLengths(prompt=10, response=20)


def written(*overrides: str) -> DiskEstimate:
    config = compose(["trainer.steps=100", "trainer.checkpoint_every=10", "evaluation.average_power=null", *overrides])
    return estimate_disk_usage(config, read_decoder_shape(config.model), MILLION, LENGTHS)


def test_two_checkpoints_during_training_and_one_afterwards() -> None:
    plain = written()
    assert (plain.checkpoints, plain.state, plain.policies) == (24 * MILLION, 12 * MILLION, 4 * MILLION)
    assert plain.peak - plain.after == 12 * MILLION
    assert written("trainer.keep_state=false").state == 0
    assert written("trainer.checkpoint_every=100").checkpoints == 12 * MILLION, "after the last step alone"
    without_state = ("trainer.checkpoint_every=100", "trainer.keep_state=false")
    assert written(*without_state, "evaluation.final_k=4").checkpoints == 12 * MILLION, "during the final evaluation"
    assert written(*without_state, "evaluation.final_k=null").checkpoints == 0
    assert written("algorithm=ppo").state == 24 * MILLION, "the critic's, too"


def test_kept_policies_count() -> None:
    assert written("trainer.keep_policy_every=25").policies == 4 * 4 * MILLION, "of steps 25, 50, 75 and 100"
    assert written("engine=deepspeed", "engine.zero_stage=1", "engine.dtype=bfloat16").policies == 2 * MILLION


def take_seconds(update: float, sample: float = 0.0) -> TimeEstimate:
    return TimeEstimate(sample, 0.0, update, 0.0, 0.0, 0.0, 0.0, 0.0)


def test_training_waits_for_copies_and_for_files_that_are_late() -> None:
    """A billion parameters: 12 GB take 2.4 s to copy and 12 s to write; the policy takes 4 s."""
    config = compose(["trainer.steps=21", "trainer.checkpoint_every=10", "evaluation.average_power=null"])
    shape = read_decoder_shape(config.model)
    assert estimate_saving_seconds(config, shape, 1000 * MILLION, take_seconds(update=2.0)) == pytest.approx(
        2 * 2.4 + (2.4 + 12) + 4
    )
    assert estimate_saving_seconds(config, shape, 1000 * MILLION, take_seconds(update=1.0)) == pytest.approx(
        2 * (2.4 + 2) + (2.4 + 12) + 4
    )


def test_averaged_weights_add_4_bytes_to_a_checkpoint_and_a_second_policy() -> None:
    """A billion parameters: 16 GB take 16 s to write, two policies 8 s, and each step adds its weights in 1.6 s."""
    found = written("evaluation.average_power=8")
    assert (found.state, found.policies) == (16 * MILLION, 8 * MILLION)
    assert written("evaluation.average_power=8", "evaluation.final_k=null").policies == 4 * MILLION
    config = compose(["trainer.steps=21", "trainer.checkpoint_every=10"])
    waited = estimate_saving_seconds(config, read_decoder_shape(config.model), 1000 * MILLION, take_seconds(update=2.0))
    assert waited == pytest.approx(2 * 2.4 + (2.4 + 16) + 8 + 21 * 1.6)


@pytest.mark.parametrize(
    ("sample", "settings", "averaging"),
    [
        (2.0, [], 3 * 1.6),  # for the two checkpoints, and at the end
        (1.0, [], 3 * 1.6 + 18 * 0.6),
        (2.0, ["engine=deepspeed_zero3", "engine.ranks=1", "engine.offload=optimizer"], 21 * 1.6),
    ],
)
def test_sampling_hides_the_time_of_the_average(sample: float, settings: list[str], averaging: float) -> None:
    config = compose(["trainer.steps=21", "trainer.checkpoint_every=10", *settings])
    waited = estimate_saving_seconds(config, read_decoder_shape(config.model), 1000 * MILLION, take_seconds(2, sample))
    assert waited == pytest.approx(2 * 2.4 + (2.4 + 16) + 8 + averaging)


def test_estimate_matches_real_file_sizes(tmp_path: Path) -> None:
    config = compose(["model.hidden_size=128", "model.intermediate_size=512"])
    model = build_model(config.model, build_character_tokenizer(), 0)
    engine = TorchEngine(model, None, config.engine, OptimConfig(), 8, torch.device("cpu"))
    for parameter in model.parameters():
        parameter.grad = torch.zeros_like(parameter)
    engine._optimizers._all[0].step()
    average = WeightAverage(8)
    average.add(1, engine)
    save_checkpoint(tmp_path, TrialProgress(1), engine.state() | average.state(engine))
    engine.save_policy(tmp_path / "policy")
    found = estimate_trial_resources(config).disk
    assert (tmp_path / "step_1" / "state.pt").stat().st_size == pytest.approx(found.state, rel=0.02)
    assert (tmp_path / "policy" / "model.safetensors").stat().st_size == pytest.approx(found.policies / 2, rel=0.02)
