"""Names the columns of a paper's table, and describes them for its caption."""

from collections.abc import Iterator, Mapping

from minrl.analysis.compare.result_table import ResultColumn
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.benchmark_parts import HELD_OUT_DATA
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, is_mean_of_sets
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.outcomes import is_averaged_weights_key
from minrl.analysis.publication.results import (
    PUBLISHED_SPELLINGS,
    PublicationResults,
    format_as_sentence,
)
from minrl.core import keys
from minrl.records.display_names import HELD_OUT


def has_benchmark_columns(results: PublicationResults) -> bool:
    """Whether each benchmark of the planned evaluation has a column."""
    return bool(results.benchmark_ids) and results.benchmark_ids.keys() <= {
        column.endpoint for column in results.columns
    }


def name_benchmark_columns(results: PublicationResults) -> dict[str, str]:
    """The headings of the columns that each have one benchmark, by endpoint."""
    ids = {evaluation.endpoint: evaluation.label for evaluation in results.evaluations}
    if has_benchmark_columns(results):
        ids |= results.benchmark_ids
    elif not results.metrics:
        ids |= _find_benchmarks_in_metric_names(results)
    names = {endpoint: results.name_benchmark(label) for endpoint, label in ids.items()}
    if not results.benchmark_ids and len(results.main) == 1 and not results.metrics:
        is_held_out = results.main[0].definition.key.startswith(("val/", *keys.AFTER_TRAINING))
        if is_held_out and (name := _name_held_out_problems(results, bool(names))):
            names[results.main[0].endpoint] = name
    return names


def _find_benchmarks_in_metric_names(results: PublicationResults) -> dict[str, str]:
    """``gsm8k`` and ``math``, by endpoint, if the main results are ``eval/gsm8k/acc`` and ``eval/math/acc``."""
    paths = {column.endpoint: column.definition.key.split("/") for column in results.main}
    if len(set(map(len, paths.values()))) != 1:
        return {}
    varies = [len(set(parts)) > 1 for parts in zip(*paths.values(), strict=True)]
    if sum(varies) != 1 or varies[-1]:
        return {}
    return {endpoint: path[varies.index(True)] for endpoint, path in paths.items()}


def _name_held_out_problems(results: PublicationResults, has_others: bool) -> str:
    """The name of the planned evaluation's only benchmark; "" if it has none, and needs none."""
    runs = results.comparisons.runs
    if HELD_OUT in runs.display_names.benchmarks:
        return results.name_benchmark(HELD_OUT)
    sets = {key.split("/")[1] for key in runs.logged if key.startswith("val/")} - {keys.VAL_ALL}
    known = () if results.has_parts else (*runs.display_names.benchmarks, *PUBLISHED_SPELLINGS)
    named = sets.intersection(known)
    named |= {key.removeprefix(HELD_OUT_DATA) for key in map(str, runs.runs) if key.startswith(HELD_OUT_DATA)}
    if len(named) == 1:
        return results.name_benchmark(named.pop())
    return runs.declared.only_benchmark or ("Held-out" if has_others else "")


def _find_overall_column(results: PublicationResults) -> ResultColumn | None:
    """The column that sums up the benchmarks of the planned evaluation."""
    if not has_benchmark_columns(results):
        return None
    others = (column for column in results.described if column.endpoint not in results.benchmark_ids)
    return next((column for column in others if column.endpoint == BENCHMARK_MEAN or column.role == "main"), None)


def _is_mean(results: PublicationResults, column: ResultColumn) -> bool:
    return column.endpoint == BENCHMARK_MEAN or is_mean_of_sets(results.comparisons.runs)


def format_column_heading(results: PublicationResults, column: ResultColumn, benchmarks: Mapping[str, str]) -> str:
    """The caption has the units of benchmarks."""
    if column.endpoint in benchmarks:
        return benchmarks[column.endpoint]
    if column is _find_overall_column(results) and _is_score_over_benchmarks(results, column):
        default = "Mean" if _is_mean(results, column) else "All"
        return results.comparisons.runs.display_names.benchmarks.get(HELD_OUT, default)
    name = column.heading if column.role == "side" or not (results.details or results.metrics) else column.name
    is_metric = column.role != "side" and name.startswith(_define(results, column).key)
    heading = name if is_metric else name[0].upper() + name[1:]
    return f"{heading} ({column.mean_unit})" if column.mean_unit else heading


def _define(results: PublicationResults, column: ResultColumn) -> Endpoint:
    return next(tested.definition for tested in results.columns if tested.endpoint == column.endpoint)


def _is_score_over_benchmarks(results: PublicationResults, column: ResultColumn) -> bool:
    return column.endpoint == BENCHMARK_MEAN or f"/{keys.VAL_ALL}/" in _define(results, column).key


def _describe_score(results: PublicationResults, column: ResultColumn) -> str:
    """``accuracy of averaged weights in percent``. Only minrl's metrics are known to be accuracies."""
    definition = _define(results, column)
    is_accuracy = definition.is_share and results.comparisons.runs.has_standard_metrics
    parts = (
        "late" if definition.is_late else "",
        "accuracy" if is_accuracy else "scores",
        "of averaged weights" if is_averaged_weights_key(definition.key) else "",
        "in percent" if column.mean_unit == "%" else "",
    )
    return " ".join(filter(None, parts))


def describe_columns(results: PublicationResults, benchmarks: Mapping[str, str]) -> Iterator[str]:
    """The caption's title, and what the headings leave out."""
    compared = f"compared with {results.name_variant(results.against)}{results.comparisons.budget.at_equal}"
    by_score: dict[str, list[str]] = {}
    for column in results.described:
        if column.endpoint in benchmarks:
            by_score.setdefault(_describe_score(results, column), []).append(benchmarks[column.endpoint])
    if len(by_score) == 1 and len(benchmarks) > 1 and not (results.has_parts and results.benchmark_ids):
        yield format_as_sentence(f"{next(iter(by_score))} on {len(benchmarks)} benchmarks, {compared}")
    elif by_score:
        scores = [f"{score} on {join_with_conjunction(names)}" for score, names in by_score.items()]
        yield format_as_sentence(f"{'; '.join(scores)}, {compared}")
    else:
        yield f"Variants {compared}."
        if not (results.details or results.metrics) and is_averaged_weights_key(results.columns[0].definition.key):
            yield "Scores are those of averaged weights."
    overall = _find_overall_column(results)
    if overall is not None and _is_score_over_benchmarks(results, overall):
        heading = format_column_heading(results, overall, benchmarks)
        parts = join_with_conjunction(benchmarks[endpoint] for endpoint in results.benchmark_ids)
        content = f"gives the same weight to {parts}" if _is_mean(results, overall) else f"has the problems of {parts}"
        quoted = f"\N{LEFT DOUBLE QUOTATION MARK}{heading}\N{RIGHT DOUBLE QUOTATION MARK}"
        yield f"The column {quoted} {content}{', and is the main result' if overall.role == 'main' else ''}."
    elif len(benchmarks) > len(results.main) and (
        main := [benchmarks[own.endpoint] for own in results.main if own.endpoint in benchmarks]
    ):
        yield f"The main result is that on {join_with_conjunction(main)}."
