"""Values of a sweep file that YAML or Hydra could read as something else."""

from pathlib import Path

import pytest
import yaml

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.file.writing import SweepDumper
from minrl.sweeps.grid.overrides import format_override_value

KEY = "task.reward_params.x"


def compose_file(folder: Path, text: str) -> list[TrialConfig]:
    """The configurations of a file with this text, which has at most one axis."""
    (file := folder / "mine.yaml").write_text(f"name: mine\nvariants: {{a: []}}\nseeds: [0]\n{text}\n")
    spec = load_spec(file)
    cells = [{key: value} for key, values in spec.axes.items() for value in values] or [{}]
    return [compose(spec.list_trial_overrides("a", axes)) for axes in cells]


@pytest.mark.parametrize(
    ("word", "meant"),
    [("None", "null"), ("none", "null"), ("no", "false"), ("OFF", "false"), ("Yes", "true"), ("on", "true")],
)
def test_a_bare_word_is_rejected_and_quotes_keep_the_text(word: str, meant: str, tmp_path: Path) -> None:
    message = f"{word} would be read as text. Write {meant}, or '{word}' in quotes"
    for override in (f"{KEY}={word}", f"++{KEY}=[1, {word}]", f"task.reward_params={{x: {{y: {word}}}}}"):
        with pytest.raises(ConfigError, match=message):
            compose([override])
    with pytest.raises(ConfigError, match=f"axes.{KEY}: {message}"):
        compose_file(tmp_path, f"axes: {{{KEY}: [1, {word}]}}")
    written = yaml.dump({"axes": {KEY: [word]}}, Dumper=SweepDumper)
    configs = [compose([f"{KEY}={text}"]) for text in (f"'{word}'", format_override_value(word))]
    assert [config.task.reward_params["x"] for config in (*configs, *compose_file(tmp_path, written))] == [word] * 3


def test_other_values_keep_their_meaning() -> None:
    values = [compose([f"{KEY}={text}"]).task.reward_params["x"] for text in ("null", "False", "None of these", "not")]
    assert values == [None, False, "None of these", "not"]
    config = compose(["algorithm=grpo", "algorithm.normalize=none", "trainer.keep_state=no"])
    assert (config.algorithm.normalize, config.trainer.keep_state) == ("none", False)


@pytest.mark.parametrize("key", ["evaluation.final_k", "model.path", "task.reward"])
def test_none_in_a_typed_setting_names_null(key: str) -> None:
    with pytest.raises(ConfigError, match=f"{key}: None would be read as text. Write null"):
        compose([f"{key}=None"])


def test_the_marker_of_an_answer_is_not_lost_as_a_comment(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=f"cuts off {KEY}. Put the whole setting in quotes"):
        compose_file(tmp_path, f"overrides:\n  - {KEY}=Answer after #### on the last line.")
    for line, expected in ((f'"{KEY}=After #### only"', "After #### only"), (f"{KEY}=Answer  # a comment", "Answer")):
        assert compose_file(tmp_path, f"overrides:\n  - {line}")[0].task.reward_params["x"] == expected


def test_an_axis_takes_lists_and_mappings(tmp_path: Path) -> None:
    text = "overrides: ['task.reward=a:f,a:g']\naxes: {task.reward_weights: [[1, 0], [1, 0.25]]}"
    assert [config.task.reward_weights for config in compose_file(tmp_path, text)] == [[1, 0], [1, 0.25]]
    configs = compose_file(tmp_path, f"axes: {{{KEY}: [['a, b', 2], '[1]']}}")
    assert [config.task.reward_params["x"] for config in configs] == [["a, b", 2], "[1]"]
    assert compose_file(tmp_path, "axes: {task.params: [{seed: 1}]}")[0].task.params["seed"] == 1


@pytest.mark.parametrize("start", ["", "---\n", "\n"])
def test_the_first_comment_describes_the_sweep(start: str, tmp_path: Path) -> None:
    (file := tmp_path / "mine.yaml").write_text(f"{start}# A grid.\nname: mine\nvariants: {{a: []}}\nseeds: [0]\n")
    assert load_spec(file).about == "A grid."
