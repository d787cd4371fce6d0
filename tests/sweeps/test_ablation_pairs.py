"""In the studies of the three ablations, neighbouring variants differ in one thing, on one batch."""

from dataclasses import asdict

import pytest

from minrl.config.compose import compose
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import split_into_mini_batches

CORRECT = (0, 4, 1, 2)  # of four responses; so the first update has no mixed group
HALF = 0.75**0.5  # 1 / std of (1, 1, -1, -1)
ADVANTAGES = {
    "reinforce": [(-1, -1, -1, -1), (1, 1, 1, 1), (1, -1, -1, -1), (1, 1, -1, -1)],
    "raftpp": [(0, 0, 0, 0), (1, 1, 1, 1), (1, 0, 0, 0), (1, 1, 0, 0)],
    "raft": [(0, 0, 0, 0), (1, 1, 1, 1), (1, 0, 0, 0), (1, 1, 0, 0)],
    "reinforce_remove_all_wrong": [(0, 0, 0, 0), (1, 1, 1, 1), (1, -1, -1, -1), (1, 1, -1, -1)],
    "reinforce_remove_all_correct": [(-1, -1, -1, -1), (0, 0, 0, 0), (1, -1, -1, -1), (1, 1, -1, -1)],
    "reinforce_rej": [(0, 0, 0, 0), (0, 0, 0, 0), (1, -1, -1, -1), (1, 1, -1, -1)],
    "reinforce_rej_std": [(0, 0, 0, 0), (0, 0, 0, 0), (1, -1, -1, -1), (HALF, HALF, -HALF, -HALF)],
    "reinforce_mean_zero": [(0, 0, 0, 0), (0, 0, 0, 0), (1.5, -0.5, -0.5, -0.5), (1, 1, -1, -1)],
    "grpo": [(0, 0, 0, 0), (0, 0, 0, 0), (1.5, -0.5, -0.5, -0.5), (HALF, HALF, -HALF, -HALF)],
}
NEIGHBOURS = [
    ("raft", "raftpp", {"ratio", "clip_ratio_low", "clip_ratio_high"}),
    ("raftpp", "reinforce", {"sign"}),
    ("reinforce", "reinforce_remove_all_wrong", {"keep_all_wrong"}),
    ("reinforce", "reinforce_remove_all_correct", {"keep_all_correct"}),
    ("reinforce_remove_all_wrong", "reinforce_rej", {"keep_all_correct"}),
    ("reinforce_remove_all_correct", "reinforce_rej", {"keep_all_wrong"}),
    ("reinforce_rej", "reinforce_rej_std", {"normalize"}),
    ("reinforce", "reinforce_mean_zero", {"baseline"}),
    ("reinforce_mean_zero", "grpo", {"normalize"}),
]
both_studies = pytest.mark.parametrize("sweep", ["ablations_asdiv", "ablations_gpu"])


def read_algorithm(sweep, variant):
    spec = load_spec(find_sweep_file(sweep))
    return compose(
        [item for item in (*spec.variants[variant], *spec.overrides) if item.startswith("algorithm")]
    ).algorithm


def make_updates(algorithm):
    groups = []
    for number, correct in enumerate(CORRECT):
        problem = Problem(str(number), "?", "1", "test", "easy")
        rollouts = tuple(Rollout(problem, index, (1,), (2,) * (index + 1), "", "stop") for index in range(4))
        groups.append(Group(problem, rollouts, (Verdict.correct,) * correct + (Verdict.wrong,) * (4 - correct)))
    return split_into_mini_batches(groups, compute_advantages(groups, algorithm, seed=0), updates=2)


@both_studies
@pytest.mark.parametrize("variant", ADVANTAGES)
def test_only_the_advantages_differ_and_every_update_counts_all_responses(sweep, variant):
    updates = make_updates(read_algorithm(sweep, variant))
    assert [update.kept_lengths for update in updates] == [(1, 2, 3, 4) * 2] * 2
    expected = [advantage for group in ADVANTAGES[variant] for advantage in group]
    assert [sample.advantage for update in updates for sample in update.samples] == pytest.approx(expected, abs=1e-5)


def test_the_presets_alone_skip_an_update():
    preset = read_algorithm("paper_asdiv", "reinforce_rej")
    assert [update.kept_lengths for update in make_updates(preset)] == [(), (1, 2, 3, 4) * 2]


@both_studies
@pytest.mark.parametrize(("first", "second", "settings"), NEIGHBOURS)
def test_neighbours_differ_in_one_thing(sweep, first, second, settings):
    one, other = (asdict(read_algorithm(sweep, variant)) for variant in (first, second))
    assert {name for name in one if one[name] != other[name]} == settings
