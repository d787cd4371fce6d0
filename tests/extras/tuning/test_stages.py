"""Forks are tuned with the trunks that the tuned sweep gives them. Nothing is trained."""

import math

import pytest

from minrl.analysis.compare.best_values import BestValues, VariantChoice
from minrl.analysis.measures.endpoints import get_endpoint
from minrl.config.trunks import list_trunks_recursively
from minrl.extras.tuning import search
from minrl.extras.tuning.grid import build_tuning_grid
from minrl.extras.tuning.stages import find_best_cell_given_parents, find_parent_variants
from minrl.records.directory import TrialRecord
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.planning.trials import expand_to_trials

VARIANTS = {
    "leaf": ["algorithm=reinforce", "trainer.start_from=fork@2"],
    "fork": ["algorithm=raft", "trainer.start_from=grpo@1"],
    "grpo": ["algorithm=grpo"],
}


def rates_of_trunks(configs):
    return {
        (trunk.label, trunk.config.optim.lr_scale) for config in configs for trunk in list_trunks_recursively(config)
    }


@pytest.mark.long
def test_trunks_keep_their_best_values_also_if_a_wider_grid_changes_them(recorded_here, write_spec, minrl, monkeypatch):
    def accuracy(variant, rate):
        if (variant, rate) == ("grpo", 9):  # tried only because the fork is best at an end
            return 1
        return -abs(math.log(rate / (3 if variant == "fork" else 1)))

    def measure(runs, grid, metric):
        cells = {(("optim.lr_scale", rate),): rate for rate in grid["optim.lr_scale"].tried}
        means = {name: {cell: accuracy(name, rate) for cell, rate in cells.items()} for name in VARIANTS}
        choices = {name: VariantChoice((), tuple(cells), means[name], {}, {}) for name in VARIANTS}
        return BestValues(tuple(grid), get_endpoint("score"), choices)

    monkeypatch.setattr(search, "measure_grid", measure)
    file = write_spec(variants=VARIANTS)
    for _ in range(2):
        code, printed = minrl("tune", str(file), "--seeds", "1000")
        assert code == 0, printed
        tried = [TrialRecord(row.path).config() for row in read_ledger(recorded_here / "small_tuning")]
        tuned = [trial.config for trial in expand_to_trials(load_spec(file.with_name("small_tuned.yaml")))]
        assert rates_of_trunks(tried) == rates_of_trunks(tuned) == {("grpo", 9), ("fork", 3)}
        assert len(tried) == 3 * 5


def test_a_fork_gets_the_value_that_it_must_share_with_its_trunk(write_spec, tmp_path):
    grid = build_tuning_grid({"model.lora_rank": [2, 4]}, {})
    parents = find_parent_variants(
        search.build_tuning_sweep(load_spec(write_spec(variants=VARIANTS)), grid, [1000]), tmp_path
    )
    trunk, gains = {"model.lora_rank": 2}, {(("model.lora_rank", 2),): 0.1, (("model.lora_rank", 4),): 0.9}
    assert find_best_cell_given_parents(parents["fork"], {"grpo": trunk}, gains, grid) == trunk
