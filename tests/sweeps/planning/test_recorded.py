"""A sweep keeps the settings that it began with, whatever a later release sets by default."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.recorded import settings_of, with_recorded
from minrl.sweeps.planning.trials import Trial, describe, expand, write_plan
from minrl.trainer.config.compose import compose
from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.records.result_versions import RESULTS_VERSIONS, current_results_version
from minrl.trainer.records.trial_ids import compute_trial_id

VARIANTS = {"grpo": ("algorithm=grpo",), "raft": ("algorithm=raft",)}
SPEC = SweepSpec(source="small.yaml", name="small", variants=VARIANTS, seeds=(0, 1))
Submit = Callable[..., list[Trial]]


def _by_a_release(trials: Sequence[Trial], *defaults: str) -> list[Trial]:
    """The trials as a release with other defaults planned them, whose ids were made in another way."""
    return [
        Trial(
            replace(trial.identity, trial_id=f"{number:016x}"),
            compose([f"algorithm={trial.identity.variant}", f"seed={trial.config.seed}", *defaults]),
            trial.base,
        )
        for number, trial in enumerate(trials, start=1)
    ]


@pytest.fixture
def earlier(tmp_path: Path) -> list[Trial]:
    """A sweep of the first release, whose learning rate was another by default; GRPO's first seed was begun."""
    trials = _by_a_release(expand(SPEC), "optim.lr=0.5")
    plan = describe(SPEC, trials, RESULTS_VERSIONS[0].label)
    write_plan(tmp_path, plan)
    _begin(tmp_path, trials[0], RESULTS_VERSIONS[0].label)
    return trials


def _begin(sweep_dir: Path, trial: Trial, label: str) -> None:
    TrialRecord(sweep_dir / trial.directory).create(trial.config, trial.identity, {"code_hash": label})


def test_the_same_file_continues_the_same_trials_with_their_settings(earlier: list[Trial], tmp_path: Path) -> None:
    trials = with_recorded(SPEC, expand(SPEC), tmp_path)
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
def test_what_the_file_changes_changes(
    earlier: list[Trial], tmp_path: Path, override: str, rate: float, same: bool
) -> None:
    spec = replace(SPEC, overrides=(override,))
    first = with_recorded(spec, expand(spec), tmp_path)[0]
    assert first.config.optim.lr == rate
    assert (first.identity.trial_id == earlier[0].identity.trial_id) is same
    if not same:
        assert first.identity.trial_id == compute_trial_id(first.config)


def test_what_was_planned_and_not_begun_keeps_its_settings_too(tmp_path: Path) -> None:
    trials = _by_a_release(expand(SPEC), "optim.lr=0.5")
    write_plan(tmp_path, {**describe(SPEC, trials, current_results_version()), "settings": settings_of(trials)})
    assert {trial.config.optim.lr for trial in with_recorded(SPEC, expand(SPEC), tmp_path)} == {0.5}


def test_trials_of_other_data_are_others(tmp_path: Path) -> None:
    """The id that was recorded is not the one that the same settings have here: what they name has changed."""
    trials = expand(SPEC)
    changed = [replace(trial, identity=replace(trial.identity, trial_id="f" * 16)) for trial in trials]
    write_plan(tmp_path, describe(SPEC, changed, current_results_version()))
    _begin(tmp_path, changed[0], current_results_version())
    assert with_recorded(SPEC, trials, tmp_path) == trials


def test_a_new_sweep_has_todays_settings(earlier: list[Trial], tmp_path: Path) -> None:
    assert with_recorded(SPEC, expand(SPEC), tmp_path / "new") == expand(SPEC)


@pytest.mark.parametrize(
    ("given", "rate"),
    [((), 0.5), (("optim.lr=0.1",), 0.1), (("optim.lr=1e-4",), 1e-4)],
    ids=["default", "its own", "today's default, but named"],
)
def test_an_added_variant_differs_from_the_others_only_in_what_it_names(
    earlier: list[Trial], tmp_path: Path, given: tuple[str, ...], rate: float
) -> None:
    spec = replace(SPEC, variants={**VARIANTS, "rloo": ("algorithm=rloo", *given)})
    added = [trial for trial in with_recorded(spec, expand(spec), tmp_path) if trial.identity.variant == "rloo"]
    expected = [compose(["algorithm=rloo", f"seed={seed}", f"optim.lr={rate}"]) for seed in (0, 1)]
    assert [trial.config for trial in added] == expected
    assert [trial.identity.trial_id for trial in added] == [compute_trial_id(config) for config in expected]
