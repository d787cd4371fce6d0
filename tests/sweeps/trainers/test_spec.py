"""Sweep files whose trials are a command."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials, find_differing_settings

COMMAND = "python train.py --loss {loss} --seed {seed} --out {dir}"


def written(folder: Path, **changed: Any) -> Path:
    content = {
        "name": "mine",
        "command": COMMAND,
        "variants": {"a": {"loss": "grpo"}, "b": {"loss": "x y"}},
        "seeds": [0, 1],
    }
    file = folder / "mine.yaml"
    file.write_text(yaml.safe_dump({key: value for key, value in (content | changed).items() if value is not None}))
    return file


def test_each_variant_has_its_settings_and_an_id_of_its_own(tmp_path: Path) -> None:
    trials = expand_to_trials(load_spec(written(tmp_path)))
    assert [trial.identity.run_name for trial in trials] == ["a-seed0", "b-seed0", "a-seed1", "b-seed1"]
    assert len({trial.identity.trial_id for trial in trials}) == 4
    assert find_differing_settings(trials) == {"a": {"loss": "grpo"}, "b": {"loss": "x y"}}
    assert trials[0].config.program.folder == str(tmp_path)


def test_a_changed_script_gives_new_trials(tmp_path: Path) -> None:
    def first_id() -> str:
        return expand_to_trials(load_spec(written(tmp_path)))[0].identity.trial_id

    (tmp_path / "train.py").write_text("1")
    before = first_id()
    assert first_id() == before
    (tmp_path / "train.py").write_text("22")
    assert first_id() != before


def test_axes_are_settings_of_the_command(tmp_path: Path) -> None:
    file = written(tmp_path, variants={"a": None}, axes={"loss": ["grpo", "bnpo"]}, seeds=[0])
    assert [trial.config.program.values for trial in expand_to_trials(load_spec(file))] == [
        {"loss": "grpo"},
        {"loss": "bnpo"},
    ]


@pytest.mark.parametrize(
    ("changed", "told"),
    [
        ({"command": "python train.py --loss {loss}"}, "command must use {seed}"),
        ({"command": f"{COMMAND} {{lr}}"}, "variant a: the command names {lr}, which has no value"),
        ({"command": f"{COMMAND} {{"}, "for a brace"),
        ({"command": f"{COMMAND} ${{HOME}}"}, "instead of ${NAME}"),
        ({"command": None, "variants": {"a": ["algorithm=grpo"]}, "metrics": "trl"}, "metrics needs the key command"),
        ({"variants": {"a": {"loss": "grpo", "los": 1}}}, "the command does not use los (did you mean 'loss'?)"),
        ({"variants": {"a": {"loss": "grpo", "dir": 1}}}, "dir is set by minrl"),
        ({"scale": "tiny"}, "scale is for minrl's trainer"),
        ({"metrics": "tlr"}, "metrics must be one of trl, verl"),
    ],
)
def test_a_mistake_is_named(tmp_path: Path, changed: Mapping[str, Any], told: str) -> None:
    with pytest.raises(ConfigError) as error:
        expand_to_trials(load_spec(written(tmp_path, **changed)))
    assert told in str(error.value)
    assert "\n" not in str(error.value)


def test_no_other_setting_can_name_a_command() -> None:
    """A stranger's sweep file would run it without asking."""
    for override in ("program.command=ls", "++program.command=ls", "+program.values.x=1"):
        with pytest.raises(ConfigError, match="a sweep file names its trainer with the key `command`"):
            compose([override])
