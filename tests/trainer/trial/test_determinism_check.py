"""A step taken twice: what is the same, what is not, and that nothing of it stays."""

import logging
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import torch

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.errors import DivergedError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components
from minrl.trainer.trial.determinism_check import DeterminismResult, check_determinism
from minrl.trainer.trial.run import run_trial

Compose = Callable[..., TrialConfig]


@pytest.fixture
def parts(tiny_config: Compose, bases_dir: Path) -> Iterator[TrialComponents]:
    config = tiny_config("algorithm=grpo", "trainer.deterministic=true")
    yield build_components(config, ensure_base_model(config, bases_dir), LocalLauncher())
    torch.use_deterministic_algorithms(False)


def weights(parts: TrialComponents) -> dict[str, torch.Tensor]:
    return {name: weight.clone() for name, weight in parts.engine.weights()}


def test_check_passes_on_a_cpu_and_restores_the_state(parts: TrialComponents) -> None:
    assert torch.are_deterministic_algorithms_enabled()
    before = weights(parts)
    found = check_determinism(parts)
    assert str(found) == "held"
    assert found.seconds > 0
    after = weights(parts)
    assert all(torch.equal(before[name], after[name]) for name in before)
    assert not parts.engine.state()["optimizer"]["state"], "as before the first update"


def test_nondeterministic_update_is_reported(parts: TrialComponents, monkeypatch: pytest.MonkeyPatch) -> None:
    """As threads do that add up in whatever order they come: the same metrics at first, and other bits."""
    update, calls = parts.engine.update, iter(range(1, 100))

    def shaken(*arguments: Any) -> Mapping[str, float]:
        metrics = update(*arguments)
        with torch.no_grad():
            next(weight for _, weight in parts.engine.weights()).view(-1)[0].add_(1e-7 * next(calls))
        return metrics

    monkeypatch.setattr(parts.engine, "update", shaken)
    before = weights(parts)
    found = check_determinism(parts)
    assert "the weights" in found.differs
    assert str(found).startswith("did not hold: ")
    assert all(torch.equal(before[name], after) for name, after in weights(parts).items())


def test_nondeterministic_sampler_is_reported_by_its_metrics(
    parts: TrialComponents, monkeypatch: pytest.MonkeyPatch
) -> None:
    kind, calls = type(parts.sampler), iter(range(100))
    sample = kind.sample
    monkeypatch.setattr(
        kind, "sample", lambda self, problems, n, seed, *rest: sample(self, problems, n, seed + next(calls), *rest)
    )
    assert keys.ROLLOUT_ENTROPY in check_determinism(parts).differs


def test_metric_of_only_one_repetition_counts_as_a_difference(
    parts: TrialComponents, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A step that diverges the second time alone says so in place of its metrics."""
    update, calls = parts.engine.update, iter(range(100))
    updates = parts.config.trainer.updates_per_step

    def diverges(*arguments: Any) -> Mapping[str, float]:
        if next(calls) == updates:
            raise DivergedError("the loss or its gradient is not finite")
        return update(*arguments)

    monkeypatch.setattr(parts.engine, "update", diverges)
    before = weights(parts)
    differs = check_determinism(parts).differs
    assert differs[-1] == "error"
    assert {keys.ROLLOUT_ENTROPY, "the weights"} < set(differs)
    assert all(torch.equal(before[name], after) for name, after in weights(parts).items())


@pytest.mark.parametrize(
    ("differs", "says"),
    [
        ((), "held"),
        (("a", "b", "c"), "did not hold: a, b, c"),
        (("a", "b", "c", "d"), "did not hold: a, b, c and more"),
    ],
)
def test_result_briefly_names_the_differences(differs: tuple[str, ...], says: str) -> None:
    assert str(DeterminismResult(differs, 1.0)) == says


@pytest.mark.long
@pytest.mark.parametrize("asked", [True, False])
def test_check_is_recorded_and_does_not_change_the_trial(
    asked: bool, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    config = tiny_config(f"trainer.deterministic={asked}", "trainer.steps=1")
    identity = TrialIdentity("sweep", "variant", config.seed, compute_trial_id(config))
    for _ in run_trial(config, identity, tmp_path / "trial", bases_dir, tracking=None):
        assert torch.are_deterministic_algorithms_enabled() == asked, "also after a trial that asked"
    environment = TrialRecord(tmp_path / "trial").environment()
    assert environment["deterministic"] == ("held" if asked else "not checked")
    assert ("rehearsal_s" in environment) == asked
    torch.use_deterministic_algorithms(False)


@pytest.mark.long
def test_failed_check_logs_a_warning_and_training_continues(
    tmp_path: Path,
    tiny_config: Compose,
    bases_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    calls = iter(range(100))
    monkeypatch.setattr("minrl.trainer.trial.determinism_check.weights_digest", lambda parts: str(next(calls)))
    config = tiny_config("trainer.deterministic=true", "trainer.steps=1")
    identity = TrialIdentity("sweep", "variant", config.seed, compute_trial_id(config))
    with caplog.at_level(logging.WARNING):
        last = [*run_trial(config, identity, tmp_path / "trial", bases_dir, tracking=None)][-1]
    assert last.state == "done"
    assert "trainer.deterministic: a step taken twice did not hold: the weights" in caplog.text
    torch.use_deterministic_algorithms(False)
