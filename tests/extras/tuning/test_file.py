"""The file that `minrl tune` writes."""

from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.extras.tuning.file import choose_tuned_file_path, write_tuned_sweep_file
from minrl.extras.tuning.search import add_search, parse_tuning_values
from minrl.sweeps.file.spec import find_sweep_file, load_spec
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
COMMAND = """
name: mine
command: |
  echo {seed} {lr} \\
    {note} {size} "{sets}"
overrides: {note: 1.10, sets: [a, "1e-6"]}
variants: {a: {lr: 1e-6}, b: [lr=2, note=007], no: {note: "1e-6"}}
axes: {size: [010, 1e3]}
seeds: [0]
"""


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("mine.yaml").write_text(SPEC.lstrip())
    return Path("mine.yaml")


def tune(source, over=None, seeds=(), metric=None):
    """The sweep that the written file has, which must be that of the dry run."""
    spec = load_spec(find_sweep_file(str(source)))
    searched, target = add_search(spec, over, seeds, metric, Path("runs")), choose_tuned_file_path(spec)
    write_tuned_sweep_file(searched, target)
    written = load_spec(target)
    assert (written.axes_to_dict().keys(), written.search) == (searched.axes_to_dict().keys(), searched.search)
    if not spec.is_built_in:
        assert [trial.identity for trial in expand_to_trials(written)] == [
            trial.identity for trial in expand_to_trials(searched)
        ]
    return written


def test_the_written_sweep_differs_only_in_its_search(file):
    written = tune(file, seeds=[1000, 1], metric="pass@k")
    assert written == replace(
        load_spec(file),
        source="mine_tuned.yaml",
        name="mine_tuned",
        seeds=(1000, 1, 0),
        variants={"grpo": ("algorithm=grpo",), "fast": ("algorithm=raft",)},
        axes={"optim.lr_scale": (0.333, 1, 3)},
        search={"settings": ["optim.lr_scale"], "by": "pass@k", "max_added": 2},
    )
    with pytest.raises(ConfigError, match="has a search already"):
        tune("mine_tuned.yaml")


def test_a_command_keeps_the_spelling_of_its_values(file):
    file.write_text(COMMAND)
    values = [trial.config.program.values for trial in expand_to_trials(tune(file, {"lr": (1e-6, 3e-6)}))]
    assert {(each["note"], each["size"]) for each in values} == {
        (note, size) for note in ("1.10", "007", "1e-6") for size in ("010", "1e3")
    }
    with pytest.raises(ConfigError, match="as in --over"):
        tune(file)


def test_a_value_that_defines_a_preset_can_be_tuned(file):
    file.write_text("{name: mine, seeds: [0], variants: {grpo: [algorithm=grpo], dapo: [algorithm=dapo]}}")
    assert "dapo" in tune(file, {"algorithm.clip_ratio_high": (0.25, 0.3)}).own_axes


def test_an_edited_tuned_file_stays_in_place(file):
    first = Path(tune(file).source)
    assert tune(file).source == first.name  # may be written again
    first.write_text(edited := first.read_text() + "retries: 5\n")
    assert (tune(file).source, first.read_text()) == ("mine_tuned_2.yaml", edited)


def test_a_file_of_the_user_is_not_overwritten(file):
    file.with_name("mine_tuned.yaml").write_text("name: mine_tuned")
    with pytest.raises(ConfigError, match=r"mine_tuned\.yaml was not written by `minrl tune`"):
        tune(file)


def test_a_built_in_sweep_is_tuned_in_the_current_folder_over_its_own_axis(file):
    written = tune("learning_rate")
    assert (written.source, written.axes) == ("learning_rate_tuned.yaml", {"optim.lr_scale": (0.333, 1, 3)})


def test_a_tuned_built_in_sweep_has_its_modules_next_to_it(file):
    tune("my_method")
    assert Path("my_method.py").read_bytes() == find_sweep_file("my_method").with_suffix(".py").read_bytes()
    Path("my_method.py").write_text("def train(step): ...")
    with pytest.raises(ConfigError, match=r"my_method\.py differs"):
        tune("my_method")


def test_values_on_the_command_line():
    assert parse_tuning_values(["optim.lr=1e-4, 3e-4", "a=x,y"]) == {"optim.lr": (1e-4, 3e-4), "a": ("x", "y")}
    for wrong in (["optim.lr"], ["optim.lr=1"], ["optim.lr=1,1.0,2"], ["=1,2"], ["a=1,2", "a=3,4"]):
        with pytest.raises(ConfigError, match="write each setting once"):
            parse_tuning_values(wrong)
