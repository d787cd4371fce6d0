"""Variants that are shown together differ for colour-blind readers, on light and dark pages."""

import itertools
import random
from collections.abc import Sequence
from functools import cache

import numpy as np
import pytest

from minrl.analysis.figures.html_templates import render_template
from minrl.analysis.figures.style import assign_series_styles
from minrl.config.preset_files import list_presets

# Machado, Oliveira and Fernandes (2009), severity 1: what is left of linear RGB without one kind of cone.
CONES = {
    "all": ((1, 0, 0), (0, 1, 0), (0, 0, 1)),
    "no long": ((0.1523, 1.0526, -0.2049), (0.1145, 0.7863, 0.0992), (-0.0039, -0.0481, 1.0520)),
    "no middle": ((0.3673, 0.8606, -0.2280), (0.2801, 0.6725, 0.0474), (-0.0118, 0.0429, 0.9689)),
    "no short": ((1.2555, -0.0767, -0.1788), (-0.0784, 0.9308, 0.1476), (0.0047, 0.6914, 0.3039)),
}
TO_XYZ = ((0.4339, 0.3762, 0.1899), (0.2126, 0.7152, 0.0722), (0.0177, 0.1095, 0.8730))  # over the white point
HALF_TURN = ((-0.574, 1.43, 0.144), (0.426, 0.43, 0.144), (0.426, 1.43, -0.856))  # hue-rotate(180deg) of CSS
APART = 15
SMOLLM2 = ["raftpp", "grpo", "reinforce", "reinforce_remove_all_wrong", "reinforce_rej"]
EYES = [*((cones, False) for cones in CONES), *((cones, True) for cones in ("all", "no long", "no middle"))]


@cache
def seen(colour: str, cones: str, dark: bool) -> np.ndarray:
    """CIELAB, in which 2 is a difference that can just be seen. dark: after the filter of a figure's page."""
    srgb = np.array([int(colour[at : at + 2], 16) for at in (1, 3, 5)]) / 255
    if dark:
        assert "invert(.93) hue-rotate(180deg)" in render_template("figure.css")
        srgb = np.clip(np.array(HALF_TURN) @ (0.93 - 0.86 * srgb), 0, 1)
    linear = np.where(srgb <= 0.04045, srgb / 12.92, ((srgb + 0.055) / 1.055) ** 2.4)
    x, y, z = np.cbrt(np.maximum(np.array(TO_XYZ) @ np.clip(np.array(CONES[cones]) @ linear, 0, 1), 0.008856))
    return np.array([116 * y - 16, 500 * (x - y), 200 * (y - z)])


def distance(one: str, other: str, cones: str, dark: bool) -> float:
    return float(np.linalg.norm(seen(one, cones, dark) - seen(other, cones, dark)))


def studies() -> list[Sequence[str]]:
    """The study on SmolLM2, custom variants, and random choices of presets."""
    choose, names = random.Random(0), sorted(list_presets("algorithm"))
    chosen = [choose.sample(names, size) for size in (2, 3, 5, 7, 10, 15, 25) for _ in range(10)]
    return [SMOLLM2, *([f"mine{number}" for number in range(size)] for size in (5, 15, 25)), *chosen]


def test_up_to_twelve_variants_have_different_colours() -> None:
    for variants in studies():
        assert len({look.colour for look in assign_series_styles(variants).values()}) == min(12, len(variants))


@pytest.mark.parametrize(("cones", "dark"), EYES)
def test_two_variants_differ_in_colour_or_else_in_dash(cones: str, dark: bool) -> None:
    for variants in studies():
        for one, other in itertools.combinations(assign_series_styles(variants).values(), 2):
            assert one.dash != other.dash or distance(one.colour, other.colour, cones, dark) > APART, (one, other)


@pytest.mark.parametrize(("cones", "dark"), EYES)
def test_every_colour_stands_out_from_the_page(cones: str, dark: bool) -> None:
    for look in assign_series_styles([f"mine{number}" for number in range(12)]).values():
        assert distance(look.colour, "#FFFFFF", cones, dark) > 2 * APART


def test_a_preset_keeps_its_look_unless_another_one_has_its_colour() -> None:
    assigned = assign_series_styles([*SMOLLM2, "raft", "remove_all_correct", "rloo", "mine"])
    assert all(
        assigned[variant] == assign_series_styles([variant])[variant] for variant in (*SMOLLM2, "remove_all_correct")
    )
    assert assigned["remove_all_correct"].colour != assigned["raft"].colour


def test_a_variant_is_called_as_in_its_sweep_file() -> None:
    names = [style.name for style in assign_series_styles(["raftpp", "grpo", "grpo_higher_lr"]).values()]
    assert names == ["raftpp", "grpo", "grpo_higher_lr"]
