"""The ablation table: the effect and the cost of each part, in a study that changes one part at a time.

Each variant is compared with the one from which it differs by one part. That is the baseline if parts are added, the
complete method if they are left out, and the previous variant if they are added one after another.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import isfinite
from statistics import fmean

from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.comparisons import Comparisons, Side
from minrl.analysis.compare.dependence import rank_costly_at_equal_tokens
from minrl.analysis.compare.difference import PLUS_MINUS, TIMES
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.compare.percentage_points import format_in_points, get_display_unit
from minrl.analysis.compare.ranking import AdjustedDifference, apply_holm_correction
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.runs.settings import AblationPair, list_ablation_pairs
from minrl.core.text_table import TextTable, align_columns
from minrl.core.values import format_axis_values, join_truncated

MAX_PAIRS = 12  # with more, as in a full factorial design, a part gets its mean effect over all its pairs
MAX_OTHER_VARIANTS = 2  # such as the complete method next to its single parts


@dataclass(frozen=True)
class PartEffect:
    """The effect of one part.

    label: the variant that makes the change. changes: the new value of each of the part's settings.
    level: the mean result with the change. at_equal_tokens: None unless the change costs much more or less.
    """

    label: str
    changes: Mapping[str, str]
    level: float
    ranked: AdjustedDifference
    at_equal_tokens: AdjustedDifference | None


@dataclass(frozen=True, repr=False)
class AblationTable:
    """The effects of all parts. other_variants: those that differ from every variant in several parts.

    is_systematic: all parts are changed in the same variant, or one after another. Otherwise the study compares methods
    that happen to be related.
    """

    effects: Sequence[PartEffect]
    other_variants: Sequence[str]
    is_systematic: bool

    @property
    def title(self) -> str:
        differences = [effect.ranked.difference for effect in self.effects]
        unit = f", in {get_display_unit(differences[0])}" if get_display_unit(differences[0]) else ""
        is_tested = any(difference.is_tested for difference in differences)
        return f"One part at a time{unit}" + (
            f", {PLUS_MINUS} 95% (*: significant after correction)" if is_tested else ""
        )

    @property
    def columns(self) -> dict[str, list[str]]:
        """The cells under each heading. Columns without any cell are left out."""
        rows = list(map(_format_row, self.effects))
        columns = {heading: [row[heading] for row in rows] for heading in rows[0]}
        return {heading: cells for heading, cells in columns.items() if any(cells)}

    @property
    def table(self) -> TextTable:
        columns = self.columns
        return TextTable(list(columns), list(zip(*columns.values(), strict=True)), "l", self.title)

    @property
    def legend(self) -> list[str]:
        """The settings of larger parts, reversals, and the variants without a row."""
        larger = {tuple(effect.changes.items()): effect for effect in reversed(self.effects) if len(effect.changes) > 1}
        lines = [
            f"{effect.label} sets {join_truncated(_format_assignments(effect), 6)}."
            for effect in reversed(larger.values())
        ]
        differences = [effect.ranked.difference for effect in self.effects]
        notes = [note for difference in differences for note in difference.notes]
        lines += [f"{note}." for note in notes if note.kind in (NoteKind.reversal, NoteKind.uneven)]
        if self.other_variants:
            lines.append(f"Not one part away from another variant: {join_with_conjunction(self.other_variants)}.")
        return lines

    @property
    def lines(self) -> list[str]:
        columns = self.columns
        rows = [list(columns), *zip(*columns.values(), strict=True)]
        return [self.title, *align_columns(rows, "l" * len(columns)), *self.legend]

    def __repr__(self) -> str:
        return "\n".join(self.lines)


def measure_ablation(comparisons: Comparisons, main: EndpointColumn, any_pairs: bool = False) -> AblationTable | None:
    """The table at the endpoint of `main`. None unless the study changes at least two parts, one at a time.

    p-values are corrected for the number of rows. A row that `main` has, too, is never more significant than there.
    any_pairs: any two variants that differ in one part are enough for a table.
    """
    baseline = main.ranked[0].difference.against
    if (len(main.ranked) < 2 and not any_pairs) or baseline not in comparisons.variants:
        return None
    steps = _order_from_baseline(list_ablation_pairs(comparisons.runs), baseline)
    in_steps = {variant for step in steps for variant in (step.of, step.against)}
    others = [variant for variant in comparisons.variants if variant not in in_steps]
    is_ablation = len({step.key for step in steps}) > 1 and len(others) <= MAX_OTHER_VARIANTS
    if not steps or not (is_ablation or any_pairs):
        return None
    groups = _group_pairs_into_rows(steps, comparisons, main.endpoint)
    sides = [(_as_side([step.of for step in group]), _as_side([step.against for step in group])) for group in groups]
    differences = [comparisons.try_compare(of, against, main.endpoint) for of, against in sides]
    in_main = {ranked.difference.sides: ranked for ranked in main.ranked}
    at_tokens = rank_costly_at_equal_tokens(comparisons, differences, main.endpoint)
    effects, names = [], comparisons.runs.display_names
    for (step, *_), ranked in zip(groups, apply_holm_correction(differences), strict=True):
        pair = ranked.difference.sides
        level = fmean(comparisons.variant_mean(variant, main.endpoint, baseline) for variant in pair[0])
        changes = {setting.key: setting.second for setting in step.settings}
        stricter = max(ranked, in_main.get(pair, ranked), key=lambda test: test.p)
        effects.append(PartEffect(names.name_variant(step.of), changes, level, stricter, at_tokens.get(pair)))
    return AblationTable(effects, names.name_variants(others), _is_systematic(steps))


def _order_from_baseline(pairs: Sequence[AblationPair], baseline: str) -> list[AblationPair]:
    """The pairs that lead away from the baseline, and then from the unreached variant with the most pairs."""
    steps_from: dict[str, list[AblationPair]] = {}
    for pair in pairs:
        for step in (pair, pair.reverse()):
            steps_from.setdefault(step.against, []).append(step)
    steps = []
    reached: set[str] = set()
    for start in sorted(steps_from, key=lambda variant: (variant != baseline, -len(steps_from[variant]))):
        frontier = [] if start in reached else [start]
        while frontier:
            reached.update(frontier)
            onward = [step for variant in frontier for step in steps_from[variant] if step.of not in reached]
            steps += onward
            frontier = list(dict.fromkeys(step.of for step in onward))
    return steps


def _is_systematic(steps: Sequence[AblationPair]) -> bool:
    parts_by_variant: dict[str, list[str]] = {}
    for step in steps:
        for variant in (step.of, step.against):
            parts_by_variant.setdefault(variant, []).append(step.key)
    parts = {step.key for step in steps}
    has_centre = any(set(changed) == parts for changed in parts_by_variant.values())
    is_chain = len(steps) == len(parts_by_variant) - 1 and max(map(len, parts_by_variant.values())) <= 2
    return has_centre or is_chain


def _group_pairs_into_rows(
    steps: Sequence[AblationPair], comparisons: Comparisons, endpoint: str
) -> list[list[AblationPair]]:
    """The steps of each row. A part whose effect clearly changes its sign keeps a row for each pair."""
    by_change: dict[str, list[AblationPair]] = {}
    for step in steps:
        by_change.setdefault(repr(step.settings), []).append(step)
    if len(steps) <= MAX_PAIRS:
        return [[step] for group in by_change.values() for step in group]
    groups = []
    for group in by_change.values():
        pairs = apply_holm_correction([comparisons.try_compare(step.of, step.against, endpoint) for step in group])
        mean = fmean(pair.difference.effect for pair in pairs)
        has_reversal = any(pair.is_clear and pair.difference.effect * mean < 0 for pair in pairs)
        groups += [[step] for step in group] if has_reversal else [group]
    return groups


def _as_side(variants: Sequence[str]) -> Side:
    return variants[0] if len(variants) == 1 else tuple(variants)


def _format_assignments(effect: PartEffect) -> list[str]:
    """Formats the part's settings as ``["normalize=none"]``, with names as short as possible."""
    names = [text.partition("=")[0] for text in format_axis_values(dict.fromkeys(effect.changes, 0))]
    return [f"{name}={value}" for name, value in zip(names, effect.changes.values(), strict=True)]


def _format_row(effect: PartEffect) -> dict[str, str]:
    difference = effect.ranked.difference
    num_others = len(difference.sides[0]) - 1
    suffix = f" and {num_others} more" if num_others else ""
    doubt = f"depends on {difference.doubt}" if effect.ranked.is_in_doubt else ""
    return {
        "change": _format_assignments(effect)[0] if len(effect.changes) == 1 else f"{len(effect.changes)} settings",
        "variant": effect.label + suffix,
        "result": format_in_points(difference, effect.level, "") if isfinite(effect.level) else "",
        "baseline": difference.display_names.name_variant(difference.sides[1][0]) + suffix,
        "effect": _format_effect(effect.ranked),
        "cost": f"{TIMES}{difference.cost.factor} {difference.cost.resource.split()[-1]}" if difference.cost else "",
        "at equal tokens": _format_effect(effect.at_equal_tokens) if effect.at_equal_tokens else "",
        "runs": "; ".join(filter(None, (doubt, difference.marks))),
    }


def _format_effect(ranked: AdjustedDifference) -> str:
    difference = ranked.difference
    if not difference.n or difference.failure:
        return "no test"
    text = format_in_points(difference, difference.effect)
    if difference.is_tested:
        text += f" {PLUS_MINUS} {format_in_points(difference, difference.half_width, '')}"
    return f"{text} *" if ranked.is_clear else text
