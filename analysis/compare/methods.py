"""Names the method behind differences, and what collapses do to them, for the lines below a table."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from minrl.analysis.compare.accounts import NO_PARTNER, collapses_of, listed
from minrl.analysis.compare.conditions import unchecked
from minrl.analysis.compare.difference import PairedDifference, size
from minrl.analysis.compare.estimator import Method
from minrl.analysis.statistics.means import LEAST
from minrl.core.values import few


def method_lines(differences: Iterable[PairedDifference], names: Mapping[str, str] | None = None) -> list[str]:
    """One line for each method. If there are several, each line names its variants, or its endpoints."""
    compared = [each for each in differences if each.n]
    explained = {each.of for each in compared if each.method is not Method.numbers}
    compared = [each for each in compared if each.method is not Method.numbers or each.of not in explained]
    groups: dict[tuple[Method, bool], list[PairedDifference]] = {}
    for each in compared:
        groups.setdefault((each.method, each.repeated == each.of), []).append(each)
    lines = []
    for (method, _), members in groups.items():
        whose = f" for {_members(members, compared, names or {})}" if len(groups) > 1 else ""
        lines.append(f"Method{whose}: {_method(method, members, names or {})}")
    return lines


def condition_lines(differences: Iterable[PairedDifference]) -> list[str]:
    """One line on the conditions that cannot be checked, if there are any. Those that fail are in the notes."""
    unknown = unchecked(dict.fromkeys(condition for each in differences for condition in each.conditions))
    return [f"Cannot be checked: {unknown}."] if unknown else []


def _members(members: Sequence[PairedDifference], every: Sequence[PairedDifference], names: Mapping[str, str]) -> str:
    variants, endpoints = (list(dict.fromkeys(getattr(it, name) for it in members)) for name in ("of", "endpoint"))
    named = few([names.get(name, name) for name in variants], 4)
    if sum(each.of in variants for each in every) == len(members):
        return named
    covers_endpoints = sum(each.endpoint in endpoints for each in every) == len(members)
    return few(endpoints, 2) if covers_endpoints else f"{named} in {few(endpoints, 2)}"


def _method(method: Method, differences: Sequence[PairedDifference], names: Mapping[str, str]) -> str:
    first = differences[0]
    against = names.get(first.against, first.against)
    of_runs, against_runs = (_span(each.counts[side] for each in differences) for side in (0, 1))
    if method is Method.paired:
        has_more = any(run.unused == NO_PARTNER for each in differences for run in each.accounts)
        text = f"paired t test, over {of_runs} pairs of runs with the same seed and base model."
        if has_more:
            text += " The flag --unpaired of compare also uses the runs without a partner."
        return text
    if method is Method.welch:
        return f"Welch's t test, over all runs without pairing them ({of_runs}, and {against_runs} of {against})."
    if method is Method.repeats:
        whose, runs = ("the variant", of_runs) if first.repeated == first.of else (against, against_runs)
        return (
            f"no test, which needs {LEAST} runs on each side. Repeats of {whose} would differ from its {runs} runs by "
            'at most the number after "repeats", in 95% of cases.'
        )
    if method is Method.problems:
        intervals = [each.over_problems for each in differences if each.over_problems]
        order = ", matched by their order" if any(each.by_position for each in intervals) else ""
        return (
            f"95% t interval over {_span(each.problems for each in intervals)} problems{order}. It is about these two "
            "models, not about their methods: another seed can differ by more."
        )
    return "differences alone. These runs do not show how much a repeat would differ."


def _span(numbers: Iterable[int]) -> str:
    low, *others = sorted(set(numbers))
    return f"{low} to {others[-1]}" if others else str(low)


def collapse_lines(
    differences: Sequence[PairedDifference], size_of: Callable[[PairedDifference], str] = size, unit: str = ""
) -> list[str]:
    """The differences of one endpoint with and without their collapsed runs. size_of: writes a difference."""
    parts = [
        f"{each.of} {size_of(each)}{unit} with them, {size_of(each.without_collapsed)} without"
        for each in differences
        if each.without_collapsed is not None
    ]
    return [f"effect of collapsed runs on {differences[0].endpoint}: {'; '.join(parts)}"] if parts else []


def collapsed_variants(differences: Sequence[PairedDifference], names: Mapping[str, str]) -> str:
    """``runs of new (1 of 5) and old (2 of 5) collapsed``; "" if no run has."""
    counts = {name: collapses_of(each.accounts, name) for each in differences for name in (each.of, each.against)}
    named = [
        names[name] if runs == 1 else f"{names[name]} ({collapsed} of {runs} runs)"
        for name, (collapsed, runs) in counts.items()
        if collapsed
    ]
    if not named:
        return ""
    subject = listed(named) if len(named) <= 3 else f"runs of {len(named)} variants"
    return f"{subject} collapsed"
