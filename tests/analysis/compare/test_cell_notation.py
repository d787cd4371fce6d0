"""What stands next to two means must fit them, and the legend must explain it."""

from dataclasses import replace

import pytest

from minrl.api.opening import open_study
from minrl.api.study import Study
from minrl.core import keys
from tests.written_sweep import write_sweep

VARIANTS = {name: [f"algorithm={name}"] for name in ("grpo", "raft")}


@pytest.mark.parametrize(("first_kl", "is_ratio"), [(0.03, True), (0.0002, False)])
def test_a_ratio_is_shown_only_if_it_fits_the_means(tmp_path, first_kl, is_ratio):
    """With the second value, the means are 0.039 and 0.035, but the ratio of the geometric means is 4.8."""
    write_sweep(tmp_path, VARIANTS, seeds=3)
    [runs] = open_study("mine", tmp_path)._sources
    kl = {"grpo": [first_kl, 0.05, 0.055], "raft": [0.038, 0.039, 0.04]}
    metrics = runs.metrics.copy()
    rows = metrics[metrics["key"] == keys.ROLLOUT_KL_K1]
    metrics.loc[rows.index, "value"] = [kl[row.variant][row.seed] for row in rows.itertuples()]
    result = Study([replace(runs, metrics=metrics)]).table().brief
    [column] = [column for column in result.columns if column.heading == "KL"]
    assert column.cells["raft"].effect == ("\N{MULTIPLICATION SIGN}0.90" if is_ratio else "+0.004")
    assert ("geometric means" in result.legend) == is_ratio


def test_two_seeds_give_no_unexplained_range(tmp_path):
    write_sweep(tmp_path, VARIANTS, seeds=2)
    result = open_study("mine", tmp_path).table().brief
    assert not any(column.cells["raft"].noise for column in result.select_columns("side"))
    assert result.select_columns("training")[0].cells["raft"].noise.startswith("repeats")
    assert "Repeats: 95%" in result.legend
