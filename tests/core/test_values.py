"""One value has one text, however it was written, and two points of a sweep never share their names."""

import itertools
import math
import random
from pathlib import Path
from typing import Any

import pytest

from minrl.core.errors import ConfigError
from minrl.core.values import format_axis_values, format_scalar, parse_yaml, pluralize, read_yaml

# What PyYAML, which reads YAML 1.1, makes of them: 5400, 90, 8, 1000, False, True, a text, a date
TRAPS = {
    "1:30:00": "1:30:00",
    "1:30": "1:30",
    "010": 10,
    "1_000": "1_000",
    "no": "no",
    "On": "On",
    "1e-6": 1e-6,
    "2020-01-01": "2020-01-01",
}
# And what both versions say alike
PLAIN = {
    "0x1F": 31,
    "-4": -4,
    "+.5": 0.5,
    "5.": 5.0,
    "TRUE": True,
    "False": False,
    "tRue": "tRue",
    "~": None,
    "Null": None,
    "": None,
    "'4'": "4",
    '"null"': "null",
    "-.inf": -math.inf,
    "a b": "a b",
}


@pytest.mark.parametrize(("text", "value"), (TRAPS | PLAIN).items())
def test_scalars_follow_yaml_1_2(text: str, value: object) -> None:
    [found] = parse_yaml(f"- {text}")
    assert (found, type(found)) == (value, type(value))


def test_keys_are_the_texts_that_were_written() -> None:
    read = parse_yaml("{1: a, 0x1: b, 1.0: c, yes: d, null: e, 'x y': f}")
    assert read == {"1": "a", "0x1": "b", "1.0": "c", "yes": "d", "null": "e", "x y": "f"}


def test_anchors_and_merged_mappings_work_and_no_key_is_lost() -> None:
    read = parse_yaml("a: &a {x: 1, y: 2}\nb: {c: &c {<<: *a, y: 3}}\nd: {<<: *c, z: 4}")
    assert read["b"]["c"] == {"x": 1, "y": 3}
    assert read["d"] == {"x": 1, "y": 3, "z": 4}


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("a: 1\nb: {c: 1,\n c: 2}", "line 3: 'c' is given twice"),
        ("? [a]\n: 1", "line 1: a key is a word"),
        ("a: [1", "not YAML: line 1"),
        ("a: [1\nb: 2", r"line 2: expected .* \(a comma or a closing bracket is missing\)"),
        ("a: so: it is", r"line 1: .* \(put a text that holds a colon in quotes, and indent related"),
        ("a:\n  b: 1\n c: 2", r"line 3: .* \(indent related lines equally\)"),
        ("a:\n\tb: 1", r"line 2: .* \(indent with spaces"),
        ("a: 1\nb:2\nc: 3", r"line 3: .* \(write `key: value`, with a space after the colon\)"),
        ("[" * 5000, "limit of 100 levels"),
        ("a: !!python/name:os.system x", "not YAML: line 1"),
    ],
)
def test_a_yaml_error_is_one_line_with_its_location(text: str, told: str, tmp_path: Path) -> None:
    file = tmp_path / "mine.yaml"
    file.write_text(text)
    with pytest.raises(ConfigError, match=told) as refused:
        read_yaml(file)
    assert str(refused.value).startswith(f"{file}: ")
    assert "\n" not in str(refused.value)


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("4", [4, 4.0, "4", "4.0", "04", "0x4"]),
        ("1e-06", [1e-6, "1e-6", "1.0e-6", "0.000001"]),
        ("null", [None, math.nan, "null", "~", "NULL"]),
        ("true", [True, "true", "True"]),
        ("10000000000000000", [10**16, 1e16, "1e16"]),
        ("grpo", ["grpo"]),
    ],
)
def test_values_that_mean_the_same_have_one_text(text: str, values: list[object]) -> None:
    assert {format_scalar(value) for value in values} == {text}


def test_numbers_round_trip() -> None:
    draw = random.Random(0)
    for _ in range(300):
        number = draw.choice([draw.uniform(-9, 9), draw.randint(-9, 9)]) * 10.0 ** draw.randint(-30, 30)
        assert float(format_scalar(number)) == number
        assert format_scalar(repr(number)) == format_scalar(number)


def test_axes_are_named_by_the_last_part_that_tells_them_apart() -> None:
    assert format_axis_values({"rollout.n": 4.0, "optim.lr_scale": 0.3}) == ["n=4", "lr_scale=0.3"]
    assert format_axis_values({"optim.lr": 1, "model.base.lr": 2}) == ["optim.lr=1", "base.lr=2"]
    assert format_axis_values({"task.params.n": 1, "n": 2, "task.n": 3}) == ["params.n=1", "n=2", "task.n=3"]


def test_grid_cells_have_distinct_labels() -> None:
    odd: list[Any] = ["a", "a, m=a", 'a", m="a', "a,m=a", "a-m=a", "a-m", 1, 0.5, None, True, "", '"', "\\"]
    for between in (", ", "-"):  # as a figure has them, and a folder
        told = [between.join(format_axis_values({"x.n": one, "y.m": two})) for one, two in itertools.product(odd, odd)]
        assert len(set(told)) == len(odd) ** 2


def test_surrogate_pairs_are_joined_and_lone_ones_replaced() -> None:
    assert parse_yaml(r'{a: "\ud83d\ude00", b: "\ud800x"}') == {"a": "\U0001f600", "b": "\ufffdx"}


def test_one_trial_is_singular() -> None:
    assert [pluralize(number, "trial") for number in (0, 1, 2)] == ["0 trials", "1 trial", "2 trials"]


@pytest.mark.parametrize("text", ["```yaml\na: 1\n```", "~~~\na: 1\n~~~", "Try this\n\n```\na: 1\n```", "a: 1\n```\n"])
def test_a_markdown_fence_is_named(text: str) -> None:
    with pytest.raises(ConfigError, match="Markdown"):
        parse_yaml(text)


@pytest.mark.parametrize("text", ["a: 1\nb:#2", "a:\n##b: 2", "a:\n  -#b", "a: 1\nb: [x=1,#y=2]"])
def test_a_no_break_space_in_the_structure_is_named(text: str) -> None:
    with pytest.raises(ConfigError, match="line 2 has a no-break space"):
        parse_yaml(text.replace("#", "\u00a0"))


def test_texts_keep_their_no_break_spaces() -> None:
    texts = parse_yaml("a: 10\u00a0km\nb: 'x,\u00a0y'\nc: |\n  \u00a0z")
    assert texts == {"a": "10\u00a0km", "b": "x,\u00a0y", "c": "\u00a0z"}


def test_a_fence_in_a_value_is_not_blamed() -> None:
    text = "prompt: |\n  ```python\n"
    assert parse_yaml(text) == {"prompt": "```python\n"}
    with pytest.raises(ConfigError, match="bracket"):
        parse_yaml(f"{text}seeds: [0")
