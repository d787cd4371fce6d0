from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.core.rollout import Problem, Rollout
from minrl.records.cached_folders import BASE_RESPONSES_DIR
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.trial.base_models.response_cache import CachedBaseSampler

Compose = Callable[..., TrialConfig]
PROBLEMS = [Problem(name, f"{name}?", "2", "sums", "easy") for name in ("a", "b")]


class Model:
    """Counts how often it is asked; a third of a nat has no exact decimals."""

    def __init__(self) -> None:
        self.asked = 0

    def sample(self, problems: Sequence[Problem], n: int, seed: int) -> list[list[Rollout]]:
        self.asked += 1
        return [
            [Rollout(problem, i, (1, 2), (seed, i), "é=\n2", "stop", (-1 / 3, -1e-30), None) for i in range(n)]
            for problem in problems
        ]


@pytest.fixture
def trial(tmp_path: Path, tiny_config: Compose) -> TrialRecord:
    record = TrialRecord(tmp_path / "trial")
    record.create(tiny_config(), TrialIdentity("sweep", "variant", 0, "id"), {"base_weights": "first"})
    return record


def test_variants_of_a_seed_sample_once(tiny_config: Compose, trial: TrialRecord, tmp_path: Path) -> None:
    model = Model()
    said = [
        CachedBaseSampler(model, tiny_config(f"algorithm={name}", "optim.lr=1"), trial, tmp_path).sample(PROBLEMS, 3, 5)
        for name in ("raft", "grpo")
    ]
    assert model.asked == 1
    assert said[0] == said[1] == Model().sample(PROBLEMS, 3, 5), "to the last bit, kept or not"


def test_settings_that_affect_sampling_invalidate_the_cache(
    tiny_config: Compose, trial: TrialRecord, tmp_path: Path
) -> None:
    model = Model()

    def ask(problems: Sequence[Problem] = PROBLEMS, n: int = 3, seed: int = 5, *overrides: str) -> int:
        CachedBaseSampler(model, tiny_config(*overrides), trial, tmp_path).sample(problems, n, seed)
        return model.asked

    asked = [ask(), ask(PROBLEMS[:1]), ask(n=2), ask(seed=6), ask(PROBLEMS, 3, 5, "rollout.max_response_length=9")]
    asked += [ask(PROBLEMS, 3, 5, "engine.dtype=bfloat16"), ask(PROBLEMS, 3, 5, "model.base_seed=1")]
    trial.write_environment({"base_weights": "trained on another processor"})
    assert [*asked, ask(), ask()] == [1, 2, 3, 4, 5, 6, 7, 8, 8]


def test_damaged_responses_are_sampled_again(
    tiny_config: Compose, trial: TrialRecord, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    sampler = CachedBaseSampler(model, tiny_config(), trial, tmp_path)
    first = sampler.sample(PROBLEMS, 3, 5)
    (file,) = (tmp_path / BASE_RESPONSES_DIR).glob("*/*.parquet")
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.write_bytes(content)
    assert sampler.sample(PROBLEMS, 3, 5) == first
    assert model.asked == 2
    assert str(file) in caplog.text
