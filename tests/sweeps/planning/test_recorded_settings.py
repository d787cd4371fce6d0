"""A sweep keeps the settings that it began with, whatever a later release sets by default."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.recorded_settings import apply_recorded_settings, build_plan_settings
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, expand_to_trials, write_plan
from minrl.trainer.config.compose import compose
from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.records.result_versions import RESULTS_VERSIONS, current_results_version
from minrl.trainer.records.trial_ids import compute_trial_id

VARIANTS = {"grpo": ("algorithm=grpo",), "raft": ("algorithm=raft",)}
SPEC = SweepSpec(source="small.yaml", name="small", variants=VARIANTS, seeds=(0, 1))
Submit = Callable[..., list[PlannedTrial]]


def _by_a_release(trials: Sequence[PlannedTrial], *defaults: str) -> list[PlannedTrial]:
    """The trials as a release with other defaults planned them, whose ids were made in another way."""
    return [
        PlannedTrial(
            replace(trial.identity, trial_id=f"{number:016x}"),
            compose([f"algorithm={trial.identity.variant}", f"seed={trial.config.seed}", *defaults]),
            trial.base,
        )
        for number, trial in enumerate(trials, start=1)
    ]


@pytest.fixture
def earlier(tmp_path: Path) -> list[PlannedTrial]:
    """A sweep of the first release, whose learning rate was another by default; GRPO's first seed was begun."""
    trials = _by_a_release(expand_to_trials(SPEC), "optim.lr=0.5")
    plan = build_plan(SPEC, trials, RESULTS_VERSIONS[0].label)
    write_plan(tmp_path, plan)
    _begin(tmp_path, trials[0], RESULTS_VERSIONS[0].label)
    return trials


def _begin(sweep_dir: Path, trial: PlannedTrial, label: str) -> None:
    TrialRecord(sweep_dir / trial.directory).create(trial.config, trial.identity, {"code_hash": label})


def test_the_same_file_continues_the_same_trials_with_their_settings(
    earlier: list[PlannedTrial], tmp_path: Path
) -> None:
    trials = apply_recorded_settings(SPEC, expand_to_trials(SPEC), tmp_path)
    assert [trial.identity.trial_id for trial in trials[::2]] == [trial.identity.trial_id for trial in earlier[::2]]
    assert [trial.config.optim.lr for trial in trials if trial.identity.variant == "grpo"] == [0.5, 0.5]


@pytest.mark.parametrize(
    ("override", "rate", "same"),
    [
        ("trainer.steps=60", 0.5, True),
        ("rollout.n=8", 0.5, False),
        ("optim.lr=0.1", 0.1, False),
        ("optim.lr=1e-4", 1e-4, False),
    ],
)
def test_edits_of_the_sweep_file_override_recorded_settings(
    earlier: list[PlannedTrial], tmp_path: Path, override: str, rate: float, same: bool
) -> None:
    spec = replace(SPEC, overrides=(override,))
    first = apply_recorded_settings(spec, expand_to_trials(spec), tmp_path)[0]
    assert first.config.optim.lr == rate
    assert (first.identity.trial_id == earlier[0].identity.trial_id) is same
    if not same:
        assert first.identity.trial_id == compute_trial_id(first.config)


def test_unstarted_trials_keep_their_planned_settings(tmp_path: Path) -> None:
    trials = _by_a_release(expand_to_trials(SPEC), "optim.lr=0.5")
    write_plan(
        tmp_path, {**build_plan(SPEC, trials, current_results_version()), "settings": build_plan_settings(trials)}
    )
    assert {trial.config.optim.lr for trial in apply_recorded_settings(SPEC, expand_to_trials(SPEC), tmp_path)} == {0.5}


def test_changed_data_gives_new_trial_ids(tmp_path: Path) -> None:
    """The id that was recorded is not the one that the same settings have here: what they name has changed."""
    trials = expand_to_trials(SPEC)
    changed = [replace(trial, identity=replace(trial.identity, trial_id="f" * 16)) for trial in trials]
    write_plan(tmp_path, build_plan(SPEC, changed, current_results_version()))
    _begin(tmp_path, changed[0], current_results_version())
    assert apply_recorded_settings(SPEC, trials, tmp_path) == trials


def test_a_new_sweep_has_todays_settings(earlier: list[PlannedTrial], tmp_path: Path) -> None:
    assert apply_recorded_settings(SPEC, expand_to_trials(SPEC), tmp_path / "new") == expand_to_trials(SPEC)


@pytest.mark.parametrize(
    ("given", "rate"),
    [((), 0.5), (("optim.lr=0.1",), 0.1), (("optim.lr=1e-4",), 1e-4)],
    ids=["default", "its own", "today's default, but named"],
)
def test_an_added_variant_differs_from_the_others_only_in_what_it_names(
    earlier: list[PlannedTrial], tmp_path: Path, given: tuple[str, ...], rate: float
) -> None:
    spec = replace(SPEC, variants={**VARIANTS, "rloo": ("algorithm=rloo", *given)})
    added = [
        trial
        for trial in apply_recorded_settings(spec, expand_to_trials(spec), tmp_path)
        if trial.identity.variant == "rloo"
    ]
    expected = [compose(["algorithm=rloo", f"seed={seed}", f"optim.lr={rate}"]) for seed in (0, 1)]
    assert [trial.config for trial in added] == expected
    assert [trial.identity.trial_id for trial in added] == [compute_trial_id(config) for config in expected]
