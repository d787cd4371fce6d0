from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.extras.tuning.file import choose_tuned_file_path, write_tuned_sweep_file
from minrl.extras.tuning.grid import build_tuning_grid
from minrl.extras.tuning.search import DEFAULT_LR_GRID, build_tuning_sweep
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.grid.values import TuningRecord
from minrl.sweeps.planning.trials import expand_to_trials

SPEC = """
# Does it help? A second sentence.
name: mine
overrides: [trainer.steps=60, optim.lr_scale=2]
variants:
  grpo: [algorithm=grpo]
  fast: [algorithm=raft, optim.lr_scale=3]
seeds: [0, 1]
stop: {rollout/entropy: < 0.01}
price: 2.50 EUR
"""
TUNED = TuningRecord({"optim.lr_scale": (0.333, 1.0, 3.0)}, (1000, 1001), {"trials": 12, "generated_tokens": 3_000_000})


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "mine.yaml"
    path.write_text(SPEC.lstrip())
    return path


def test_the_tuned_sweep_differs_only_in_the_chosen_settings(file: Path) -> None:
    spec = load_spec(file)
    target = choose_tuned_file_path(spec)
    write_tuned_sweep_file(spec, target, {"grpo": ["optim.lr_scale=1.0"], "fast": ["optim.lr_scale=0.333"]}, TUNED)
    found = load_spec(file.with_name("mine_tuned.yaml"))
    variants = {"grpo": ("algorithm=grpo", "optim.lr_scale=1.0"), "fast": ("algorithm=raft", "optim.lr_scale=0.333")}
    assert found == replace(spec, source=found.source, name="mine_tuned", variants=variants, tuned=found.tuned)
    assert found.about == "Does it help?"
    assert found.tuned is not None
    assert found.tuned.to_dict() == replace(TUNED, variants=variants).to_dict()
    assert {trial.config.optim.lr_scale for trial in expand_to_trials(found)} == {1.0, 0.333}
    with pytest.raises(ConfigError, match="seed 1001 has chosen the settings of this sweep"):
        expand_to_trials(found, [0, 1001])
    assert choose_tuned_file_path(spec) == target  # may be written again


def test_an_edited_tuned_file_stays_in_place(file: Path) -> None:
    spec = load_spec(file)
    chosen = {label: ["optim.lr_scale=3.0"] for label in spec.variants}
    write_tuned_sweep_file(spec, first := choose_tuned_file_path(spec), chosen, TUNED)
    first.write_text(edited := first.read_text() + "retries: 5\n")
    write_tuned_sweep_file(spec, second := choose_tuned_file_path(spec), chosen, TUNED)
    assert (first.read_text(), second.name) == (edited, "mine_tuned_2.yaml")
    assert choose_tuned_file_path(spec) == second


def test_a_file_of_the_user_is_not_overwritten(file: Path) -> None:
    file.with_name("mine_tuned.yaml").write_text("name: mine_tuned")
    with pytest.raises(ConfigError, match=r"mine_tuned\.yaml was not written by `minrl tune`"):
        choose_tuned_file_path(load_spec(file))


def test_a_built_in_sweep_is_tuned_in_the_current_folder_over_its_own_axis(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    spec = load_spec(find_sweep_file("learning_rate"))
    assert choose_tuned_file_path(spec) == Path("learning_rate_tuned.yaml")
    write_tuned_sweep_file(
        spec, choose_tuned_file_path(spec), {label: ["optim.lr_scale=3.0"] for label in spec.variants}, TUNED
    )
    assert load_spec(choose_tuned_file_path(spec)).axes == {}


def test_a_tuned_built_in_sweep_has_its_modules_next_to_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    spec = load_spec(find_sweep_file("remedies"))
    write_tuned_sweep_file(
        spec, choose_tuned_file_path(spec), {label: ["optim.lr_scale=3.0"] for label in spec.variants}, TUNED
    )
    assert {file.name for file in tmp_path.iterdir()} == {"remedies_tuned.yaml", "ideas.py"}
    assert Path("ideas.py").read_bytes() == (spec.folder / "ideas.py").read_bytes()
    assert choose_tuned_file_path(spec) == Path("remedies_tuned.yaml")  # may be written again


def test_an_edited_module_is_not_taken_for_the_built_in_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("ideas.py").write_text("def replay(step): ...")
    with pytest.raises(ConfigError, match=r"ideas\.py differs"):
        choose_tuned_file_path(load_spec(find_sweep_file("remedies")))
    assert choose_tuned_file_path(load_spec(find_sweep_file("learning_rate"))) == Path(
        "learning_rate_tuned.yaml"
    )  # it names no module


def test_the_search_is_a_sweep_with_other_seeds_and_other_problems(file: Path) -> None:
    spec, grid = load_spec(file), build_tuning_grid(DEFAULT_LR_GRID, {})
    trials = expand_to_trials(build_tuning_sweep(spec, grid, [1000, 1001]))
    assert len(trials) == 2 * 3 * 2
    assert {trial.identity.sweep for trial in trials} == {"mine_tuning"}
    assert {trial.config.seed for trial in trials} == {1000, 1001}
    assert all(trial.config.evaluation.tuning for trial in trials)
    assert not any(trial.config.evaluation.tuning for trial in expand_to_trials(spec))
    for wrong, seeds, line in (
        (spec, [1, 2], "has seed 1: tune with other seeds"),
        (replace(spec, axes={"rollout.n": (4, 8)}), [1000], "write the values of the axis rollout.n as variants"),
        (replace(spec, own_axes={"grpo": {"optim.lr_scale": (3, 9)}}), [1000], "grpo has its own axis"),
        (replace(spec, tuned=TUNED), [1000], "is tuned already"),
    ):
        with pytest.raises(ConfigError, match=line):
            build_tuning_sweep(wrong, grid, seeds)
