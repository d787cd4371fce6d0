"""Bases whose seed follows the trials': how many there are, who shares them, and that they are trained in turn."""

import multiprocessing
import time
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path

import pytest

from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import PlannedTrial, collect_base_model_configs, expand_to_trials
from minrl.sweeps.storage import bases
from minrl.sweeps.storage.bases import BaseModelTraining, describe_base_models

WriteSpec = Callable[..., Path]


@pytest.fixture
def own_bases(write_spec: WriteSpec, second_long: list[str]) -> list[PlannedTrial]:
    """Two variants with three seeds, of which each has a base of its own."""
    spec = load_spec(write_spec(overrides=[*second_long, "model.base_seed=null"], seeds=[0, 1, 5]))
    return expand_to_trials(spec)


def test_each_seed_has_a_base_that_its_variants_share(own_bases: list[PlannedTrial], tmp_path: Path) -> None:
    configs = [trial.config for trial in own_bases]
    assert [(config.seed, config.model.base_seed) for config in configs] == [(s, s) for s in (0, 0, 1, 1, 5, 5)]
    assert [config.seed for config in collect_base_model_configs(own_bases).values()] == [0, 1, 5]
    assert describe_base_models(collect_base_model_configs(own_bases), tmp_path) == "3 base models, 3 of them to train"
    (tmp_path / own_bases[2].base).mkdir()
    assert describe_base_models(collect_base_model_configs(own_bases), tmp_path) == "3 base models, 2 of them to train"


def test_another_sweep_with_the_same_base_seed_has_the_same_base_model(
    own_bases: list[PlannedTrial], write_spec: WriteSpec, second_long: list[str]
) -> None:
    named = load_spec(write_spec(overrides=[*second_long, "model.base_seed=5"], variants={"ppo": ["algorithm=ppo"]}))
    assert set(collect_base_model_configs(expand_to_trials(named))) == {own_bases[-1].base}


def test_given_models_need_no_base(write_spec: WriteSpec, tmp_path: Path) -> None:
    given = load_spec(write_spec(overrides=["model=smollm2_135m", "model.base_seed=null"], seeds=[0, 1]))
    trials = expand_to_trials(given, missing=[])
    assert {trial.config.model.base_seed for trial in trials} == {0}, "it is one model, whatever the seed"
    assert describe_base_models(collect_base_model_configs(trials), tmp_path) is None


def make_when_told(bases_dir: Path, devices, answer: Connection) -> None:
    """In the place of training: makes a base's folder once there is a file `go`."""
    name = answer.recv().trial.base
    (bases_dir / f"{name}.begun").touch()
    while not (bases_dir / "go").exists():
        time.sleep(0.01)
    (bases_dir / name).mkdir()
    answer.send(None)


@pytest.mark.long
def test_base_models_are_trained_sequentially_on_one_core(
    own_bases: list[PlannedTrial], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bases, "available_cores", lambda: 1)
    monkeypatch.setattr(bases, "_train_base_model", make_when_told)
    first, second = collect_base_model_configs(own_bases[:4])
    with BaseModelTraining(tmp_path) as training:
        for trial in own_bases[:4]:
            training.add(trial)
        while not (tmp_path / f"{first}.begun").exists():  # or pytest ends it
            assert training.progress() == 0
            time.sleep(0.01)
        assert training.progress() == 0
        assert len(multiprocessing.active_children()) == 1, "the second waits for the first"
        (tmp_path / "go").touch()
        while training.progress() is not None:
            time.sleep(0.01)
    assert (tmp_path / first).is_dir()
    assert (tmp_path / second).is_dir()


@pytest.mark.long
def test_a_preloaded_process_trains_the_first_base_model(
    own_bases: list[PlannedTrial], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bases, "_train_base_model", make_when_told)
    with BaseModelTraining(tmp_path) as training:
        training.preload(own_bases)
        [process] = multiprocessing.active_children()
        assert training.progress() is None, "it has no job yet"
        training.add(own_bases[0])
        assert multiprocessing.active_children() == [process]
        (tmp_path / "go").touch()
        while training.progress() is not None:
            time.sleep(0.01)
        training.preload(own_bases[:1])
        assert multiprocessing.active_children() == [], "this base model is there"
    assert (tmp_path / own_bases[0].base).is_dir()


def test_a_preloaded_process_without_a_job_ends_with_the_block(own_bases: list[PlannedTrial], tmp_path: Path) -> None:
    earlier = set(multiprocessing.active_children())
    with BaseModelTraining(tmp_path / "bases") as training:
        training.preload(own_bases)
        [process] = set(multiprocessing.active_children()) - earlier
    assert not process.is_alive()
    assert not (tmp_path / "bases").exists()


def test_the_death_of_a_preloaded_process_is_reported(own_bases: list[PlannedTrial], tmp_path: Path) -> None:
    earlier = set(multiprocessing.active_children())
    with BaseModelTraining(tmp_path / "bases") as training:
        training.preload(own_bases)
        [process] = set(multiprocessing.active_children()) - earlier
        process.kill()
        process.join()
        training.add(own_bases[0])
        with pytest.raises(bases.BaseModelError, match="the process that trains the base model died"):
            training.progress()
