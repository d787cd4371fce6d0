"""Chooses a colour and dash for each variant, the same in all figures of a study, and suited to colour blindness.

Colours are from Okabe and Ito (2008), without yellow, which is hard to see on white, two from Tol (2021), and two more
that differ clearly from these. Up to twelve variants have different colours. Colours that some readers confuse have
different dashes.

A variant is called by its label in the sweep file, as in commands and tables, unless the user gives it another name.
"""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import cycle, product

from minrl.analysis.figures.appearance import escape_label, get_appearance

BLACK, ORANGE, SKY, GREEN = "#000000", "#E69F00", "#56B4E9", "#009E73"
BLUE, VERMILLION, PURPLE, GREY = "#0072B2", "#D55E00", "#CC79A7", "#7F7F7F"
INDIGO, WINE, OLIVE, VIOLET = "#332288", "#882255", "#7A8B00", "#9933FF"
NAMED_COLOURS = {"black": BLACK, "grey": GREY, "blue": BLUE, "sky": SKY, "indigo": INDIGO, "green": GREEN}
NAMED_COLOURS |= {
    "orange": ORANGE,
    "vermillion": VERMILLION,
    "red": "#CC3311",
    "purple": PURPLE,
    "wine": WINE,
    "olive": OLIVE,
    "violet": VIOLET,
    "gray": GREY,
}
_AXIS_ASSIGNMENT = re.compile(r"((?:^|, )[\w./]+)=")
DASHES = ("solid", "dash", "dot", "dashdot", "longdash", "longdashdot")
SYMBOLS = ("circle", "diamond", "square", "triangle-up", "cross", "x")  # the symbol for each dash

NEUTRAL_COLOUR = "#B8B8B8"  # no variant has it

FONT_FAMILY = "Helvetica, Arial, Liberation Sans, DejaVu Sans, sans-serif"
TEXT_COLOUR, MUTED_COLOUR, GRID_COLOUR = "#222222", "#666666", "#E6E6E6"

# The name in papers, colour and dash of each preset, in the order of legends. A variant with such a label looks like
# this unless one before it has taken the colour.
_PRESET_STYLES = {
    "raft": ("RAFT", ORANGE, "solid"),
    "raft_sum": ("RAFT (plain sum)", ORANGE, "dot"),
    "raftpp_no_clip": ("RAFT++ without clip", INDIGO, "dash"),
    "raftpp": ("RAFT++", GREEN, "solid"),
    "raftpp_clip_higher": ("RAFT++ clip-higher", SKY, "dash"),
    "raftpp_entropy_bonus": ("RAFT++ entropy bonus", ORANGE, "dashdot"),
    "grpo": ("GRPO", VERMILLION, "solid"),
    "reinforce": ("Reinforce", BLACK, "solid"),
    "reinforce_mean_zero": ("Reinforce + mean zero", WINE, "dot"),
    "reinforce_remove_all_correct": ("Reinforce + remove all correct", ORANGE, "dash"),
    "reinforce_remove_all_wrong": ("Reinforce + remove all wrong", PURPLE, "dash"),
    "reinforce_rej": ("Reinforce-Rej (remove both)", BLUE, "solid"),
    "reinforce_rej_std": ("Reinforce-Rej + normalize std", SKY, "dashdot"),
    "reinforce_01": ("Reinforce, 0/1 reward", GREY, "solid"),
    "reinforce_batch_mean": ("Reinforce + batch mean", GREY, "dash"),
    "reinforce_rej_batch_mean": ("Reinforce-Rej + batch mean", BLUE, "dash"),
    "reinforce_random_removal": ("Reinforce + random removal", GREY, "dot"),
    "random_reward": ("Random rewards", GREY, "longdash"),
    "shuffled_rewards": ("Shuffled rewards", GREY, "longdashdot"),
    "ppo": ("PPO", SKY, "solid"),
    "dpo": ("Iterative DPO", PURPLE, "solid"),
    "rloo": ("RLOO", VERMILLION, "dash"),
    "dr_grpo": ("Dr. GRPO", BLACK, "dot"),
    "reinforce_pp_baseline": ("REINFORCE++-baseline", VERMILLION, "dashdot"),
    "lite_ppo": ("Lite PPO", BLUE, "dot"),
    "dapo": ("DAPO", GREEN, "dot"),
    "rgra": ("RGRA", SKY, "dot"),
    "maxrl": ("MaxRL", GREEN, "dashdot"),
    "zvp": ("RL-ZVP", GREEN, "longdashdot"),
    "cispo": ("CISPO", INDIGO, "solid"),
    "sapo": ("SAPO", WINE, "solid"),
    "gmpo": ("GMPO", INDIGO, "dash"),
    "dppo": ("DPPO", WINE, "dash"),
    "clip_cov": ("Clip-Cov", INDIGO, "dot"),
    "kl_cov": ("KL-Cov", WINE, "dot"),
    "opo": ("OPO", INDIGO, "dashdot"),
    "remax": ("ReMax", WINE, "dashdot"),
    "psr": ("PSR (correct samples)", ORANGE, "longdashdot"),
    "nsr": ("NSR (wrong samples)", BLUE, "dashdot"),
    "w_reinforce": ("W-REINFORCE", PURPLE, "dashdot"),
    "released_ppo": ("PPO (released code)", SKY, "longdash"),
    "released_raft": ("RAFT (released code)", ORANGE, "longdash"),
    "released_raftpp": ("RAFT++ (released code)", GREEN, "longdash"),
    "released_grpo": ("GRPO (released code)", VERMILLION, "longdash"),
    "released_reinforce_rej": ("Reinforce-Rej (released code)", BLUE, "longdash"),
    "released_reinforce_rej_pm1": ("Reinforce-Rej (released code, ±1)", BLUE, "longdashdot"),
}
# Other labels for the same variants, which a sweep on Reinforce may use.
_ALIASES = {
    "iterative_dpo": "dpo",
    "mean_zero": "reinforce_mean_zero",
    "remove_all_correct": "reinforce_remove_all_correct",
    "remove_all_wrong": "reinforce_remove_all_wrong",
    "reinforce_rej_pm1": "released_reinforce_rej_pm1",
    "remove_both": "reinforce_rej",
    "remove_both_std": "reinforce_rej_std",
}
_COLOURS = (BLUE, VERMILLION, GREEN, SKY, PURPLE, ORANGE, BLACK, INDIGO, WINE, GREY, OLIVE, VIOLET)
# Pairs that are closer than 15 in CIELAB with one kind of colour blindness, on a light or a dark page.
_CONFUSABLE_COLOURS = (
    {SKY, PURPLE},
    {GREEN, PURPLE},
    {GREEN, GREY},
    {PURPLE, GREY},
    {BLUE, INDIGO},
    {BLACK, WINE},
    {OLIVE, ORANGE},
    {OLIVE, VERMILLION},
    {OLIVE, GREY},
    {VIOLET, BLUE},
)


@dataclass(frozen=True)
class SeriesStyle:
    """The legend name, colour and dash of a series. A series is usually one grid cell of a sweep."""

    name: str
    colour: str
    dash: str

    @property
    def symbol(self) -> str:
        """The symbol for markers where no line shows the dash."""
        return SYMBOLS[DASHES.index(self.dash)]

    def to_rgba(self, opacity: float) -> str:
        """The colour with this opacity, from 0 to 1."""
        red, green, blue = (int(self.colour[i : i + 2], 16) for i in (1, 3, 5))
        return f"rgba({red},{green},{blue},{opacity})"


_ALL_CORRECT_STYLE = SeriesStyle(*_PRESET_STYLES["reinforce_remove_all_correct"])


def assign_series_styles(cells: Sequence[str]) -> dict[str, SeriesStyle]:
    """Assigns a style to each grid cell of a sweep, in the order of the legend. Pass all cells, drawn or not.

    All styles differ as long as there are enough combinations of colour and dash. If the sweep has axes, the colour
    shows the variant and the dash the axis values. With only one variant, more variants than colours, or more
    combinations of values than dashes, the first cell of each variant gets the variant's style, and the others are
    treated like further variants.

    The user's `Appearance` overrides names, colours and order.
    """
    appearance, defaults = get_appearance(), _assign_styles_cached(tuple(cells))
    if not (appearance.labels or appearance.colours or appearance.order):
        return dict(defaults)
    styles = {}
    for cell in sorted(defaults, key=find_requested_position):
        variant, style = parse_variant_name(cell), defaults[cell]
        colour = find_requested_colour(cell) or appearance.substitutes.get(style.colour, style.colour)
        if variant in appearance.labels:
            style = replace(style, name=_name_cell(appearance.labels[variant], cell))
        styles[cell] = replace(style, name=appearance.labels.get(cell, style.name), colour=colour)
    return styles


def assign_escaped_styles(cells: Sequence[str]) -> dict[str, SeriesStyle]:
    """`assign_series_styles` with names that are escaped for Plotly."""
    return {cell: replace(style, name=escape_label(style.name)) for cell, style in assign_series_styles(cells).items()}


def assign_absent_styles(presets: Sequence[str], used_styles: Collection[SeriesStyle]) -> dict[str, SeriesStyle]:
    """Styles for presets that a study lacks, with colours that none of its variants has, as long as some are left."""
    assigned: dict[str, SeriesStyle] = {}
    taken = {style.colour for style in used_styles}
    for preset in sorted(presets, key=lambda name: _PRESET_STYLES[name][1] in taken):
        style, others = SeriesStyle(*_PRESET_STYLES[preset]), [*used_styles, *assigned.values()]
        colour = _choose_least_used_colour(others, style)
        is_distinct = style.dash not in _dashes_of_similar_colours(colour, others)
        dash = style.dash if is_distinct else _choose_least_used_dash(colour, others)
        assigned[preset] = SeriesStyle(style.name, colour, dash)
    return {preset: assigned[preset] for preset in presets}


def get_preset_name(preset: str) -> str:
    """The preset's name in papers."""
    return _PRESET_STYLES[preset][0]


def find_requested_position(cell: str) -> int:
    """The place of a grid cell or its variant in the user's order. All that it does not name share the last place."""
    order = get_appearance().order
    return next((order.index(name) for name in (cell, parse_variant_name(cell)) if name in order), len(order))


def find_requested_colour(cell: str) -> str | None:
    """The colour that the user has given to a grid cell or its variant."""
    colours = get_appearance().colours
    return colours.get(cell) or colours.get(parse_variant_name(cell))


def choose_substitute_colours(cells: Sequence[str]) -> dict[str, str]:
    """An unused colour for each default colour that the user has given to another variant, as long as some are left."""
    requested = {code.upper() for code in get_appearance().colours.values()}
    defaults = _assign_styles_cached(tuple(cells))
    remaining = {style.colour for cell, style in defaults.items() if not find_requested_colour(cell)}
    unused = [code for code in _COLOURS if code not in requested | remaining]
    return dict(zip(sorted(requested & remaining), unused, strict=False))


@lru_cache(maxsize=32)  # the dashboard requests the looks of the same points repeatedly
def _assign_styles_cached(cells: Sequence[str]) -> Mapping[str, SeriesStyle]:
    variants = sorted(dict.fromkeys(map(parse_variant_name, cells)), key=_legend_sort_key)
    axis_labels = list(dict.fromkeys(parse_axis_label(cell) for cell in cells))
    ordered = sorted(
        cells, key=lambda cell: (_legend_sort_key(parse_variant_name(cell)), axis_labels.index(parse_axis_label(cell)))
    )
    by_dash = 1 < len(axis_labels) <= len(DASHES) and 1 < len(variants) <= len(_COLOURS)
    variant_styles = _assign_variant_styles(variants)
    if by_dash:
        cell_styles = {
            cell: replace(
                variant_styles[parse_variant_name(cell)], dash=DASHES[axis_labels.index(parse_axis_label(cell))]
            )
            for cell in ordered
        }
    else:
        first_cells = {parse_variant_name(cell): cell for cell in reversed(ordered)}
        labels = {}
        for cell in ordered:
            variant = parse_variant_name(cell)
            labels[cell] = variant if first_cells[variant] == cell else cell
        label_styles = _assign_variant_styles(list(labels.values()))
        cell_styles = {cell: label_styles[label] for cell, label in labels.items()}
    return {
        cell: replace(style, name=_name_cell(parse_variant_name(cell), cell)) for cell, style in cell_styles.items()
    }


def _name_cell(variant_name: str, cell: str) -> str:
    return ", ".join(filter(None, (variant_name, add_spaces_around_equals(parse_axis_label(cell)))))


def _assign_variant_styles(variants: Sequence[str]) -> dict[str, SeriesStyle]:
    """Assigns a style to each of `variants`, which must be in the order of the legend."""
    exact_last = sorted(variants, key=lambda variant: variant == normalize_variant_name(variant))
    # If a preset has several spellings, only one gets its look.
    label_by_preset = {normalize_variant_name(variant): variant for variant in exact_last}
    presets = {
        variant: SeriesStyle(*_PRESET_STYLES[name])
        for name, variant in label_by_preset.items()
        if name in _PRESET_STYLES
    }
    assigned: dict[str, SeriesStyle] = {}
    # Its curve often lies on Reinforce's black one, so it gets its light colour before RAFT does.
    for variant in sorted(
        filter(presets.__contains__, variants), key=lambda label: presets[label] != _ALL_CORRECT_STYLE
    ):
        style, used_styles = presets[variant], assigned.values()
        if style.colour not in {other.colour for other in used_styles}:
            is_distinct = style.dash not in _dashes_of_similar_colours(style.colour, used_styles)
            assigned[variant] = (
                style if is_distinct else replace(style, dash=_choose_least_used_dash(style.colour, used_styles))
            )
    combinations = cycle(product(DASHES, _COLOURS))
    for variant in variants:
        if variant not in assigned:
            if len(assigned) < 2 * len(DASHES) * len(_COLOURS):
                colour = _choose_least_used_colour(assigned.values(), presets.get(variant))
                dash = _choose_least_used_dash(colour, assigned.values())
            else:  # looks repeat anyway, and the search would take quadratic time
                dash, colour = next(combinations)
            assigned[variant] = SeriesStyle(variant, colour, dash)
    return assigned


def _choose_least_used_colour(used_styles: Collection[SeriesStyle], preset: SeriesStyle | None) -> str:
    """The least used colour that has a dash to distinguish it.

    Of those it is the preset's own, because presets of one colour are rarely in one figure. Otherwise it is the one
    that is least like the others.
    """
    colours = Counter(style.colour for style in used_styles)
    similar_dashes = {colour: _dashes_of_similar_colours(colour, used_styles) for colour in _COLOURS}
    preset_colour = None if preset is None else preset.colour
    return min(
        _COLOURS,
        key=lambda colour: (
            set(DASHES) <= set(similar_dashes[colour]),
            colours[colour],
            colour != preset_colour,
            len(similar_dashes[colour]),
        ),
    )


def _choose_least_used_dash(colour: str, used_styles: Collection[SeriesStyle]) -> str:
    """The dash that is least used with this colour, then with colours like it, then with any colour."""
    same = [style.dash for style in used_styles if style.colour == colour]
    similar_dashes = _dashes_of_similar_colours(colour, used_styles)
    dashes = Counter(style.dash for style in used_styles)
    return min(DASHES, key=lambda dash: (same.count(dash), similar_dashes.count(dash), dashes[dash]))


def _dashes_of_similar_colours(colour: str, used_styles: Collection[SeriesStyle]) -> list[str]:
    """Lists the dashes that are used with this colour, or with one that some readers confuse with it."""
    return [
        style.dash for style in used_styles if style.colour == colour or {colour, style.colour} in _CONFUSABLE_COLOURS
    ]


def normalize_variant_name(variant: str) -> str:
    """The preset for a variant's label, whatever its spelling: ``remove-both`` is ``reinforce_rej``."""
    normalized = variant.replace("/", "_").replace("-", "_").replace(".", "_").lower()
    return _ALIASES.get(normalized, normalized)


def is_built_in_variant(variant: str) -> bool:
    """Whether this is the label of a method that minrl's sweeps or presets have."""
    return variant in _PRESET_STYLES or variant in _ALIASES


def _legend_sort_key(variant: str) -> tuple[int, str]:
    order = list(_PRESET_STYLES)
    name = normalize_variant_name(variant)
    return (order.index(name) if name in order else len(order), variant)


def parse_variant_name(cell: str) -> str:
    """Returns the variant in a grid cell's label: ``grpo`` for ``grpo, n=8``."""
    return cell.partition(", ")[0]


def add_spaces_around_equals(axis_label: str) -> str:
    """``n = 8`` for ``n=8``. The axis value itself does not change."""
    return _AXIS_ASSIGNMENT.sub(r"\1 = ", axis_label)


def parse_axis_label(cell: str) -> str:
    """Returns the axis values in a grid cell's label: ``n=8`` for ``grpo, n=8``; "" without axes."""
    return cell.partition(", ")[2]
