"""Variants x seeds on a terminal: it fits, no two names are alike, and what a colour says a character says, too."""

from dataclasses import replace
from io import StringIO
from itertools import product
from pathlib import Path

import pytest
from rich.console import Console

from minrl.core import keys
from minrl.sweeps.file.spec import find_sweep_file, list_built_in_sweeps, load_spec
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress.matrix import render_status_matrix, shorten_names_uniquely
from minrl.sweeps.progress.table import format_state_counts

HELD_OUT = keys.val_key(keys.VAL_ALL, keys.average_at(4))


def _row(
    label: str, seed: int, state: TrialState = TrialState.planned, step: int = 0, accuracy: float = 0.25
) -> TrialRow:
    metrics = {HELD_OUT: accuracy} if step else {}
    if step and state is TrialState.done:
        metrics[keys.final_key(keys.VAL_ALL, keys.average_at(16))] = accuracy
    return TrialRow(label, seed, {}, f"{label}{seed}", Path(label), state, step, 50, metrics)


def _shown(rows: list[TrialRow], width: int, lines: int | None = None) -> list[str]:
    console = Console(file=StringIO(), width=width, color_system=None)
    console.print(render_status_matrix(rows, width, lines))
    return [line.rstrip() for line in console.file.getvalue().splitlines()]  # type: ignore[attr-defined]


@pytest.mark.parametrize("width", [80, 120])
@pytest.mark.parametrize("name", list_built_in_sweeps())
def test_every_built_in_sweep_fits_with_one_line_and_a_distinct_name_per_variant(name: str, width: int) -> None:
    spec = load_spec(find_sweep_file(name))
    points = [dict(zip(spec.axes, values, strict=True)) for values in product(*spec.axes.values())]
    rows = [
        TrialRow(variant, seed, axes, "id", Path("x"), TrialState.running, 49, 50)
        for seed in spec.seeds
        for variant in spec.variants
        for axes in points
    ]
    lines = _shown(rows, width)[2 : 2 + len(spec.variants) * len(points)]
    assert max(map(len, lines)) <= width
    assert len({line.split("  ")[0] for line in lines}) == len(lines)
    assert all(line.endswith("98%") for line in lines)


def test_few_seeds_are_shown_as_words() -> None:
    rows = [_row("grpo", 0, TrialState.done, 50), _row("grpo", 1, TrialState.running, 20, 0.75), _row("raft", 0)]
    above, heading, grpo, raft = _shown(rows, 80)
    assert above.split() == ["held-out"]
    assert heading.split() == [
        "variant",
        "seed",
        "0",
        "seed",
        "1",
        "accuracy",
        "last",
        "entropy",
        "last",
        "KL",
        "steps",
    ]
    assert grpo.split() == ["grpo", "done", "running", "40%", "25.0%", "70%"]
    assert raft.split() == ["raft", "planned", "0%"]


def test_many_seeds_are_shown_as_marks_that_differ_without_colour() -> None:
    states = [state for state in TrialState if state is not TrialState.running]
    rows = [_row("grpo", seed, state) for seed, state in enumerate(states)]
    rows += [_row("grpo", seed, TrialState.running, 20) for seed in range(len(states), 10)]
    _, heading, grpo, *legend = _shown(rows, 80)
    assert heading.split() == ["variant", *map(str, range(10)), "accuracy", "steps"]
    marks = grpo.split()[1:11]
    assert len(set(marks)) == len(TrialState)
    assert marks[len(states)] == "40"
    for mark, state in zip(marks, states, strict=False):
        assert f"{mark} {state}" in " ".join(legend)


def test_accuracy_is_of_the_seeds_that_have_ended_and_in_brackets_before() -> None:
    begun = [_row("grpo", 0, TrialState.running, 10, 0.5), _row("grpo", 1)]
    assert _shown(begun, 80)[2].split()[4] == "(50.0%)"
    ended = [*begun, _row("grpo", 2, TrialState.done, 50, 0.25)]
    assert "25.0%" in _shown(ended, 80)[2]


def test_seeds_that_do_not_fit_wrap_to_a_second_line() -> None:
    rows = [_row("reinforce_remove_all_correct", seed, TrialState.done, 50) for seed in range(30)]
    shown = _shown(rows, 80)
    assert " ".join(shown[:2]).split() == [
        *map(str, range(15)),
        "held-out",
        "variant",
        *map(str, range(15, 30)),
        "accuracy",
        "steps",
    ]
    assert " ".join(shown).count("\N{CHECK MARK}") == 31  # one in the legend


def test_a_short_terminal_prefers_running_variants() -> None:
    rows = [_row("done", 0, TrialState.done, 50), _row("planned", 0), _row("running", 0, TrialState.running, 9)]
    _, _, *shown, legend = _shown(rows, 80, lines=1)
    assert [line.split()[0] for line in shown] == ["running"]
    assert legend.endswith("and 2 more variants")


@pytest.mark.parametrize("width", [8, 12, 16, 20])
def test_long_names_are_cut_where_they_stay_different(width: int) -> None:
    names = ["reinforce", "reinforce_remove_all_correct", "reinforce_remove_all_wrong", "reinforce_rej_std"]
    cut = shorten_names_uniquely(names, width)
    assert len(set(cut)) == len(names)
    assert max(map(len, cut)) <= width


def test_names_are_not_shortened_if_they_would_collide() -> None:
    names = [f"{'a' * 20}{middle}{'b' * 20}" for middle in "xyz"]
    assert shorten_names_uniquely(names, 16) == names
    shown = _shown([_row(name, seed) for seed in range(16) for name in names], 80)
    assert "".join(line.split("  ")[0] for line in shown[2:5]) == names[0]


def test_a_trial_with_an_unknown_number_of_steps_shows_no_percentage() -> None:
    rows = [TrialRow("mine", seed, {}, str(seed), Path("x"), TrialState.running, 7, 0) for seed in range(12)]
    assert _shown(rows[:1], 80)[-1].split() == ["mine", "running"]
    *_, marks, legend = _shown(rows, 80)
    assert marks.split() == ["mine", *">" * 12]
    assert legend.split() == [">", "running"]


def test_a_trial_that_waits_for_an_evaluation_is_not_called_interrupted() -> None:
    interrupted = _row("grpo", 0, TrialState.interrupted, step=20)
    waiting = replace(_row("grpo", 1, TrialState.interrupted, step=50), pending_evaluations=("svamp",))
    assert format_state_counts([interrupted, waiting]) == "1 interrupted, 1 to evaluate"
    assert any("interrupted  to evaluate" in line for line in _shown([interrupted, waiting], 80))
