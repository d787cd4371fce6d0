"""Two ranks match the one-process engine in each order of operations that a step function can produce.

ZeRO-3 predicts each pass from earlier ones, so an operation can fail because of the two before it. One walk contains
all triples of operations, and with them all pairs.
"""

from collections.abc import Sequence
from contextlib import closing
from copy import deepcopy
from importlib.util import find_spec
from itertools import pairwise, product
from pathlib import Path
from typing import Any

import pytest
import torch

from minrl.config import TrialConfig
from minrl.core.rollout import Scoring
from minrl.trainer.engines.deepspeed_shard import DeepSpeedShard
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.lora import load_training_models, trainable_parameters
from minrl.trainer.models.weight_files import read_meta_tensors, read_tensors
from tests.miniature.model import write_miniature_model
from tests.trainer.engines.test_deepspeed import MAX_LENGTH, ROLLOUTS, checkpoint, config, deepspeed, minis, weights

pytestmark = [
    pytest.mark.deepspeed,
    pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed"),
]

CPU = torch.device("cpu")
LR = 1e-4
TOLERANCE = 5e-5  # an update changes weights by `LR`, and scores by far more
# As in the file of `minrl init`: half of the layers are recomputed, and a pass has several chunks of logits.
RECOMPUTATION = ("engine.gradient_checkpointing=true", "engine.stored_layers=1", "engine.logit_chunk_tokens=30")
BASIC_OPERATIONS = ("sample", "score", "update", "resume")
OPERATIONS = (*BASIC_OPERATIONS, "evaluate", "save")
RARE_OPERATIONS = ("update_with_idle_rank", "save_policy", "move_reference")  # only in pairs


class Walker:
    """Has one method for each operation. It returns what the trial would get from the engine."""

    def __init__(self, engine: Any, settings: TrialConfig, base: Path, folder: Path) -> None:
        self._engine, self._algorithm, self._folder = engine, settings.algorithm, folder
        is_alone = isinstance(engine, TorchEngine)
        self._frozen = FrozenModels(settings, base, {}, CPU) if is_alone else engine.build_frozen_models(base, {}, CPU)
        self._scores = engine.score(ROLLOUTS)
        self._trained_names = list(trainable_parameters(engine.policy))
        self._saves = 0
        folder.mkdir()
        self.save()

    def sample(self) -> Any:
        """A sampler copies the weights."""
        return weights(self._engine)

    def score(self) -> Any:
        self._scores = self._engine.score(ROLLOUTS)
        return self._scores.logprobs, self._scores.entropies, self._scores.ref_logprobs

    def update(self) -> Any:
        """It has several passes, from which ZeRO-3 learns to expect a backward pass."""
        return dict(self._engine.update(minis()[0], self._scores, self._algorithm, LR))

    def update_with_idle_rank(self) -> Any:
        return dict(self._engine.update(minis()[1], self._scores, self._algorithm, LR))

    def evaluate(self) -> Any:
        """As at a trial's end: the average replaces the weights, and is scored in a single pass."""
        self._engine.add_to_average(0.5)
        self._engine.set_trained_weights(self._engine.average())
        return self._engine.score(ROLLOUTS[:1], Scoring.policy).logprobs

    def save(self) -> Any:
        self._saves += 1
        self.saved = checkpoint(self._engine, self._folder / str(self._saves))
        return dict(self.saved["policy"]), dict(self.saved["optimizer"]["state"])

    def resume(self) -> None:
        self._engine.load_state(self.saved)
        self._engine.set_average({name: self.saved["policy"][name] for name in self._trained_names})

    def save_policy(self) -> Any:
        policy = self._folder / "policy"
        self._engine.save_policy(policy)
        return read_tensors(policy, set(read_meta_tensors(policy)))

    def move_reference(self) -> Any:
        self._frozen.reset_reference(self._engine.weights(), mix=0.5)
        return self._frozen.score("reference", ROLLOUTS[:2])


def build_walk(operations: Sequence[str], length: int = 3) -> list[str]:
    """A shortest sequence with all runs of `length` operations (de Bruijn). It takes the last one that is new."""
    walk, seen = [operations[0]] * (length - 1), set()
    while new := [name for name in operations if (*walk[1 - length :], name) not in seen]:
        walk.append(new[-1])
        seen.add(tuple(walk[-length:]))
    return walk


def copy_checkpoint(saved: dict[str, Any]) -> dict[str, Any]:
    """The torch engine's optimizer keeps the tensors that it loads, and changes them."""
    optimizer = saved["optimizer"] | {"state": dict(saved["optimizer"]["state"])}
    return {"policy": dict(saved["policy"]), "optimizer": deepcopy(optimizer)}


def compare_on_walk(walk: Sequence[str], folder: Path, stage: int, ranks: int, *overrides: str) -> None:
    base = write_miniature_model(folder / "base", layers=2)
    settings = config(stage, ranks, *RECOMPUTATION, *overrides)
    alone = TorchEngine(
        *load_training_models(base, torch.float32, settings, CPU), settings.engine, settings.optim, MAX_LENGTH, CPU
    )
    with closing(deepspeed(base, stage, ranks, *RECOMPUTATION, *overrides)) as engine:
        walkers = Walker(engine, settings, base, folder / "ranks"), Walker(alone, settings, base, folder / "alone")
        for index, name in enumerate([*walk, "sample"]):
            if name == "resume":  # both get the same weights, or rounding would add up over hundreds of operations
                walkers[1].saved = copy_checkpoint(walkers[0].saved)
            actual, expected = (getattr(walker, name)() for walker in walkers)
            where = f"operation {index}, after {walk[max(0, index - 3) : index]}: {name}"
            rtol = 1e-4 if name.startswith("update") else 1e-5  # a gradient's norm is a long sum in float32
            torch.testing.assert_close(
                actual, expected, rtol=rtol, atol=TOLERANCE, msg=lambda text, where=where: f"{where}\n{text}"
            )


@pytest.mark.parametrize("operations", [BASIC_OPERATIONS, OPERATIONS])
def test_the_walk_has_all_triples(operations: Sequence[str]) -> None:
    walk = build_walk(operations)
    assert set(zip(walk, walk[1:], walk[2:], strict=False)) == set(product(operations, repeat=3))
    assert set(pairwise(build_walk(operations, length=2))) == set(product(operations, repeat=2))


def test_zero3_matches_one_process_in_each_order_of_the_basic_operations(tmp_path: Path) -> None:
    compare_on_walk(build_walk(BASIC_OPERATIONS), tmp_path, 3, 2)


@pytest.mark.release
@pytest.mark.parametrize(
    ("stage", "overrides"),
    [(3, ()), (2, ()), (3, ("model.lora_rank=4",)), (3, ("engine.offload=all",))],
    ids=["zero3", "zero2", "lora", "offload"],
)
@pytest.mark.parametrize(
    "walk",
    [build_walk(OPERATIONS), build_walk([*OPERATIONS, *RARE_OPERATIONS], length=2)],
    ids=["triples", "pairs"],
)
def test_two_ranks_match_one_process_in_each_order(
    walk: list[str], stage: int, overrides: tuple[str, ...], tmp_path: Path
) -> None:
    compare_on_walk(walk, tmp_path, stage, 2, *overrides)


def test_the_walk_fails_if_zero3_keeps_its_prefetched_weights(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The control of the walk and of the scaled thresholds. It has one rank, because the patch is in this process."""
    monkeypatch.setattr(DeepSpeedShard, "_release_gathered_weights", lambda _: None)
    with pytest.raises(AssertionError, match="in flight"):
        compare_on_walk(build_walk(BASIC_OPERATIONS[:3]), tmp_path, 3, 1)
