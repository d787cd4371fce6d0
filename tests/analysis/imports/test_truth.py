"""Files that the real libraries wrote import to the values that were logged."""

from pathlib import Path

import pandas as pd
import pytest

from minrl.core import keys
from tests.analysis.imports.reading import read

DATA = Path(__file__).parent / "data"
HELD_OUT = keys.val_key(keys.VAL_ALL, keys.average_at(1))
VERL = {"reward": keys.REWARD_MEAN, "entropy": keys.ROLLOUT_ENTROPY, "kl": keys.ACTOR_KL_LOSS, "accuracy": HELD_OUT}
TRL = VERL | {"kl": keys.ROLLOUT_KL_K3}


def logged(source: str) -> pd.DataFrame:
    """The metrics of a study of this source, a column each."""
    study, _ = read(DATA / source)
    metrics = study.runs().metrics.astype({"variant": str, "key": str})
    return metrics.pivot(index=["variant", "seed", "step"], columns="key", values="value")


@pytest.mark.parametrize(
    ("source", "runs", "names", "error"),
    [
        ("wandb", [(variant, seed) for variant in ("grpo", "raftpp") for seed in (0, 1)], VERL, 0),
        ("tensorboard", [("grpo", 0), ("raftpp", 2)], TRL, 1e-7),  # float32; raftpp was resumed
        ("mlflow", [("grpo", 0), ("raftpp", 3)], VERL, 0),  # raftpp crashed first, and is marked as finished
        ("verl", [("grpo", 0), ("raftpp", 1)], VERL, 0),
        ("console", [("grpo", 0)], VERL, 0),
        ("long.csv", [(variant, seed) for variant in ("grpo", "raftpp", "reinforce") for seed in range(4)], TRL, 0),
    ],
)
def test_every_source_has_the_logged_values(
    source: str, runs: list[tuple[str, int]], names: dict[str, str], error: float
) -> None:
    truth = pd.read_csv(DATA / "long.csv").rename(columns={"algo": "variant"}).set_index(["variant", "seed", "step"])
    check(logged(source), truth.loc[[row[:2] in runs for row in truth.index]], names, error)


def test_the_states_of_trl_have_the_logged_values() -> None:
    truth = pd.read_csv(DATA / "trl_truth.csv", float_precision="round_trip").set_index(["variant", "seed", "step"])
    check(logged("trl"), truth, TRL, 0)


def check(found: pd.DataFrame, truth: pd.DataFrame, names: dict[str, str], error: float) -> None:
    assert sorted(found.index) == sorted(truth.index)
    for name, key in names.items():
        pd.testing.assert_series_equal(
            found[key].sort_index(), truth[name].sort_index(), check_names=False, rtol=0, atol=error
        )
