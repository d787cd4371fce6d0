"""Names the method behind differences, and what collapses do to them, for the lines below a table."""

from collections.abc import Iterable, Sequence

from minrl.analysis.compare.conditions import describe_unchecked
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.result_table import describe_difference, format_effect_with_unit
from minrl.analysis.compare.run_usage import NO_PARTNER
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core.values import join_truncated


def describe_test_methods(differences: Iterable[PairedDifference]) -> list[str]:
    """One line for each method. If there are several, each line names its variants, or its endpoints."""
    compared = [difference for difference in differences if difference.n]
    explained = {difference.of for difference in compared if difference.method is not ComparisonMethod.numbers}
    compared = [
        difference
        for difference in compared
        if difference.method is not ComparisonMethod.numbers or difference.of not in explained
    ]
    groups: dict[tuple[ComparisonMethod, bool], list[PairedDifference]] = {}
    for difference in compared:
        groups.setdefault((difference.method, difference.repeated == difference.of), []).append(difference)
    lines = []
    for (method, _), members in groups.items():
        scope = f" for {_describe_method_scope(members, compared)}" if len(groups) > 1 else ""
        lines.append(f"Method{scope}: {_describe_method(method, members)}")
    return lines


def list_unchecked_notes(differences: Iterable[PairedDifference]) -> list[str]:
    """One line on the conditions that cannot be checked, if there are any. Those that fail are in the notes."""
    unknown = describe_unchecked(
        dict.fromkeys(condition for difference in differences for condition in difference.conditions)
    )
    return [f"Cannot be checked: {unknown}."] if unknown else []


def _describe_method_scope(members: Sequence[PairedDifference], all_differences: Sequence[PairedDifference]) -> str:
    variants = {member.of: member.names[0] for member in members}
    endpoints = list(dict.fromkeys(member.label for member in members))
    variant_names = join_truncated(list(variants.values()), 4)
    if sum(difference.of in variants for difference in all_differences) == len(members):
        return variant_names
    covers_endpoints = sum(difference.label in endpoints for difference in all_differences) == len(members)
    return join_truncated(endpoints, 2) if covers_endpoints else f"{variant_names} in {join_truncated(endpoints, 2)}"


def _describe_method(method: ComparisonMethod, differences: Sequence[PairedDifference]) -> str:
    first = differences[0]
    against = first.names[1]
    of_runs, against_runs = (
        _format_count_range(difference.counts[side] for difference in differences) for side in (0, 1)
    )
    if method is ComparisonMethod.paired:
        has_unpaired = any(run.unused == NO_PARTNER for difference in differences for run in difference.accounts)
        text = f"paired t test, over {of_runs} pairs of runs with the same seed and base model."
        if has_unpaired:
            text += " The flag --unpaired of compare also uses the runs without a partner."
        return text
    if method is ComparisonMethod.welch:
        return f"Welch's t test, over all runs without pairing them ({of_runs}, and {against_runs} of {against})."
    if method is ComparisonMethod.repeats:
        repeated_side, runs = ("the variant", of_runs) if first.repeated == first.of else (against, against_runs)
        return (
            f"no test, which needs {MIN_UNITS} runs on each side. "
            f"Repeats of {repeated_side} would differ from its {runs} runs by "
            'at most the number after "repeats", in 95% of cases.'
        )
    if method is ComparisonMethod.problems:
        intervals = [difference.over_problems for difference in differences if difference.over_problems]
        order = ", matched by their order" if any(interval.by_position for interval in intervals) else ""
        num_problems = _format_count_range(interval.problems for interval in intervals)
        return (
            f"95% t interval over {num_problems} problems{order}. It is about these two "
            "models, not about their methods: another seed can differ by more."
        )
    return "differences alone. These runs do not show how much a repeat would differ."


def _format_count_range(numbers: Iterable[int]) -> str:
    low, *others = sorted(set(numbers))
    return f"{low} to {others[-1]}" if others else str(low)


def describe_collapse_effects(differences: Sequence[PairedDifference]) -> list[str]:
    """Describes the differences of one endpoint with and without their collapsed runs."""
    parts = [
        f"{difference.names[0]} {format_effect_with_unit(difference)} with them, "
        f"{describe_difference(difference.without_collapsed).text} without"
        for difference in differences
        if difference.without_collapsed is not None
    ]
    return [f"effect of collapsed runs on {differences[0].label}: {'; '.join(parts)}"] if parts else []
