"""Finds the variants, metrics and runs that users name in commands and in `Study`."""

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from minrl.analysis.compare.comparisons import Comparisons, Side
from minrl.analysis.measures.metric_aliases import is_logged, resolve_endpoint_alias
from minrl.analysis.measures.variant_names import resolve_variant_name
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.axis_labels import any_name_has_axis_value, find_label, label_by_axes
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.seeds import parse_seeds

log = logging.getLogger(__name__)


def find_variant(sources: Sequence[Runs], name: str) -> str:
    """The variant that a user means; `name` itself if there is none. Imported runs may spell it differently.

    ``base`` stays the model before training if other runs have a step 0. Otherwise it may be a variant such as `Base`.
    """
    if any(runs.labelled_axes for runs in sources):
        return find_label(name, {variant for runs in sources for variant in runs.variants})
    if all(runs.are_trials for runs in sources):
        return name
    match = resolve_variant_name(name, {str(variant) for runs in sources for variant in runs.runs["variant"].unique()})
    return name if name == UNTRAINED_VARIANT and any(_has_step_0(runs, but=match) for runs in sources) else match


def find_side(sources: Sequence[Runs], names: str | Sequence[str]) -> Side:
    """One variant, or several for a contrast: a list, or names with commas that are not together a variant's name."""
    existing = {variant for runs in sources for variant in runs.variants}
    has_labels = any(runs.labelled_axes for runs in sources)
    variants = []
    for name in [names] if isinstance(names, str) else names:
        is_single_name = find_variant(sources, name) in existing or "," not in name or (has_labels and "=" in name)
        variants += [
            find_variant(sources, part) for part in ([name] if is_single_name else map(str.strip, name.split(",")))
        ]
    if not variants or len(set(variants)) < len(variants):
        raise ConfigError(f"a side of a comparison must name each variant once, not {names!r}")
    return variants[0] if len(variants) == 1 else tuple(variants)


def _has_step_0(runs: Runs, but: str) -> bool:
    """Whether other variants were measured before training. A table of final scores has only one step."""
    steps = runs.metrics.loc[runs.metrics["variant"] != but, "step"]
    return bool((steps == 0).any() and (steps > 0).any())


def find_variants(sources: Sequence[Runs], names: str | Collection[str] | None) -> list[str] | None:
    """`find_variant` for one or several names."""
    if names is None:
        return None
    return [find_variant(sources, name) for name in ([names] if isinstance(names, str) else names)]


def find_metric(runs: Runs, name: str) -> str:
    """The key of the metric that a user means by minrl's name, another tool's, or a common word; or else `name`."""
    if name in runs.logged:
        return name
    names = runs.declared.names
    if names.get(name) in runs.logged:
        return names[name]
    endpoint = resolve_endpoint_alias(name, runs.logged, names)
    return next((key for key in runs.logged if is_logged(endpoint, [key])), name)


def require_logged_metric(runs: Runs, name: str, figures: Sequence[str] = ()) -> str:
    """Like `find_metric`, but raises `ConfigError` with similar metrics and `figures` if no run has logged it."""
    if (key := find_metric(runs, name)) in runs.logged:
        return key
    problem = "neither a figure nor a metric" if figures else "no metric"
    hint = f"; figures: {', '.join(figures)}" if figures else ""
    raise ConfigError(
        f"{name!r} is {problem} of these runs{did_you_mean(name, [*figures, *runs.logged], most=3)}{hint}"
    )


def select_variants_at(runs: Runs, variants: Sequence[str] | None, values: Mapping[str, Any]) -> Runs:
    """The runs of those variants that exist, at these values of the settings that vary."""
    if variants is not None:
        present = [variant for variant in variants if variant in set(runs.runs["variant"])]
        if not present:
            raise ConfigError(f"the runs have none of {', '.join(variants)}")
        if missing := [variant for variant in variants if variant not in present]:
            log.warning("the runs have no %s, so the figure shows the other variants", ", ".join(missing))
        runs = runs.select(present)
    return slices.select_by_settings(runs, slices.select_varying_settings(runs, values))


def select_present_variants(source: Runs, variants: Collection[str]) -> Runs | None:
    """The runs of those variants that the sweep has; None if it has none of them."""
    present = [variant for variant in variants if variant in set(source.runs["variant"])]
    return source.select(present) if present else None


def filter_by_seeds(sources: Sequence[Runs], seeds: str) -> tuple[list[Runs], list[str]]:
    """The runs of seeds such as ``10-19``, and the variants without any. Raises `ConfigError` if there are no runs."""
    selected = [slices.select_by_seeds(runs, parse_seeds(seeds)) for runs in sources]
    before, after = ({str(name) for runs in sweeps for name in runs.runs["variant"]} for sweeps in (sources, selected))
    return selected, sorted(before - after)


def apply_user_choices(
    sources: Sequence[Runs], against: str | None, metrics: Sequence[str], accept: bool
) -> list[Runs]:
    """The same runs with the user's baseline, main metrics and --accept-differences, so that all views use them.

    Raises `ConfigError` for an unknown variant or metric.
    """
    if against is not None and any_name_has_axis_value(sources, [against]):
        sources = list(map(label_by_axes, sources))
    endpoints: tuple[str, ...] = ()
    if against is not None or metrics:
        comparisons = Comparisons(sources, warns=True)
        comparisons.runs.check_variants([against := find_variant(sources, against)] if against is not None else [])
        endpoints = tuple(dict.fromkeys(map(comparisons.endpoints.resolve, metrics)))
        for name in endpoints:
            comparisons.endpoints.define(name)
    elif not accept:
        return list(sources)
    return [replace(runs, baseline=against, main_metrics=endpoints, accepts_differences=accept) for runs in sources]
