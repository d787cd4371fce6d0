"""Describes how a result was obtained, in one paragraph. It states what the runs record, and names what they do not."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import pandas as pd

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.best_values import VariantChoice
from minrl.analysis.compare.difference import PLUS_MINUS, PairedDifference
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.notes import ComparisonNote
from minrl.analysis.compare.result_columns import name_with_weights
from minrl.analysis.compare.result_table import format_effect_with_unit
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, is_mean_of_sets
from minrl.analysis.measures.endpoints import EARLY
from minrl.analysis.measures.histories import complete_metric_key
from minrl.analysis.measures.outcomes import is_averaged_weights_key
from minrl.analysis.measures.statuses import FAILED_STATUSES
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.paper_table import describe_holm_correction
from minrl.analysis.publication.results import (
    BASE_MODEL,
    PublicationResults,
    format_as_sentence,
    list_notes_without_advice,
)
from minrl.analysis.publication.settings_table import (
    LR,
    LR_SCALE,
    SettingRow,
    describe_generated_tokens,
    list_program_settings,
    list_standard_settings,
    lower_title,
    name_setting_in_words,
)
from minrl.analysis.publication.tried_variants import describe_tries
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.replicates import BASE_SEED, format_seed_ranges, has_base_model_per_seed, list_base_seeds
from minrl.analysis.runs.resolved_sources import list_stored_import_warnings
from minrl.analysis.runs.scoring import describe_scored_sample
from minrl.analysis.runs.searches import list_dropped_values
from minrl.analysis.runs.tuning import TUNED_VERDICT_LIMIT, list_tuned_variants
from minrl.analysis.statistics.means import MIN_BASES_FOR_RECIPE, MIN_UNITS
from minrl.analysis.statistics.race import FIRST_SEEDS, MAX_STANDARD_ERRORS
from minrl.core import keys
from minrl.core.values import pluralize
from minrl.records.plan import EMPTY_PLAN
from minrl.records.search import read_fault

_TEST_DESCRIPTIONS = {
    ComparisonMethod.paired: "we paired runs by seed, and used a two-sided paired t test",
    ComparisonMethod.welch: "we used a two-sided Welch's t test, without pairing the runs",
    ComparisonMethod.repeats: (
        f"we made no test, which needs {MIN_UNITS} runs on each side, and report the range in which 95% of repeated "
        "runs would differ, estimated from the side with more runs"
    ),
    ComparisonMethod.problems: (
        "we report a 95% t interval over problems, which applies to the two compared models and not to other seeds"
    ),
    ComparisonMethod.numbers: (
        "we report differences without a test, because the runs do not show how much a repeat would differ"
    ),
}
# Warnings are stored as text. This is their end, from the first clause with a command or an option.
_ADVICE_CLAUSE = re.compile(r"[;:.?] (?:(?![;:.?] ).)*(?:`|(?<!\S)--[a-z]).*")
_MAX_NAMED = 3  # variants with the most frequent value of a setting
_EVAL_FORMATS = {"accuracy": "{}", "shots": "{}-shot", "limit": "limit {}"}  # settings that evaluation tools record


def build_methods_paragraph(results: PublicationResults) -> str:
    """The paragraph as plain text. Raises `ConfigError` if no variant can be compared with the baseline."""
    sections = (
        _describe_study_design,
        _describe_differences,
        _describe_seeds,
        _describe_training_budget,
        _describe_endpoints,
        _describe_statistical_tests,
        _describe_tuning,
        _describe_best_values,
        describe_tries,
        _describe_failed_runs,
        _describe_caveats,
        _describe_unrecorded_details,
    )
    return " ".join(text for describe_section in sections for text in describe_section(results))


def list_training_settings(results: PublicationResults) -> list[tuple[str, str]]:
    """The rows of the table that follows the paragraph. Those in which the variants differ come first."""
    rows = sorted(_list_setting_rows(results), key=lambda row: not row.differs)
    texts = [(row.name, _format_setting_row(results, row)) for row in rows]
    if tokens := describe_generated_tokens(results.comparisons.runs, _select_standard_runs(results)):
        texts.append(("Tokens generated in a run's training", tokens))
    return texts


def _list_setting_rows(results: PublicationResults) -> list[SettingRow]:
    """Imported runs have none, because their files do not say which settings matter."""
    table, histories = _select_trained_runs(results), results.comparisons.histories
    programs = table[histories.sets_own_length[table.index].to_numpy(dtype=bool)]
    standard = list_standard_settings(results.comparisons.runs, _select_standard_runs(results))
    return [*standard, *list_program_settings(programs)]


def _format_setting_row(results: PublicationResults, row: SettingRow) -> str:
    """``4``, or ``4 for GRPO and RAFT; 8 for DAPO``."""
    trained = [variant for variant in results.variants if variant != results.untrained]
    by_text: dict[str, list[str]] = {}
    for variant in filter(row.by_variant.__contains__, trained):
        by_text.setdefault(row.by_variant[variant], []).append(variant)
    if list(by_text.values()) == [trained]:
        return next(iter(by_text))
    parts = {text: f"{text} for {results.join_variants(variants)}" for text, variants in by_text.items()}
    usual = max(by_text, key=lambda text: len(by_text[text]), default="")
    if len(by_text.get(usual, ())) > _MAX_NAMED and row.by_variant.keys() >= set(trained):
        del parts[usual]
        parts[usual] = f"{usual} for all others"
    return "; ".join(parts.values())


def _describe_differences(results: PublicationResults) -> Iterator[str]:
    """How each variant differs from the baseline, or from the first variant if the baseline is not trained."""
    rows = _list_setting_rows(results)
    variants = [variant for variant in results.variants if any(variant in row.by_variant for row in rows)]
    for variant in variants[1:]:
        name, baseline = results.name_variant(variant), results.name_variant(variants[0])
        shared = [row for row in rows if {variant, variants[0]} <= row.by_variant.keys()]
        changes = [
            f"{lower_title(row.name)} ({row.by_variant[variant]})"
            for row in shared
            if row.by_variant[variant] != row.by_variant[variants[0]]
        ]
        if changes:
            yield f"{name} differs from {baseline} in {join_with_conjunction(changes)}."
        else:
            yield f"{name} has {'the same settings as' if shared else 'another trainer than'} {baseline}."


def _select_trained_runs(results: PublicationResults) -> pd.DataFrame:
    """The rows of the run table without the untrained model, by run_id."""
    table = results.comparisons.runs.runs.set_index("run_id")
    return table[table["variant"] != (results.untrained or "")]


def _select_standard_runs(results: PublicationResults) -> pd.DataFrame:
    """The rows of `_select_trained_runs` with standard settings. Those of other runs are only defaults."""
    table, histories = _select_trained_runs(results), results.comparisons.histories
    return table[table.index.isin(histories.last.index[histories.is_standard])]


def _each_run_phrase(results: PublicationResults, table: pd.DataFrame) -> str:
    """``Each run``, or ``Each run of A and B`` if the table has only some of the variants."""
    is_all = set(table["variant"]) == set(_select_trained_runs(results)["variant"])
    return "Each run" if is_all else f"Each run of {results.join_variants(table['variant'])}"


def _each_variant_phrase(results: PublicationResults) -> str:
    return "each variant" if results.untrained is None else "each trained variant"


def _format_distinct_values(table: pd.DataFrame, key: str) -> str:
    """The distinct values of a setting: ``4``, or ``4 or 8``; "" unless every run has recorded one."""
    if key not in table or table.empty or table[key].isna().any():
        return ""
    return join_with_conjunction(dict.fromkeys(map(format_setting_value, table[key].sort_values())), "or")


def _describe_study_design(results: PublicationResults) -> Iterator[str]:
    comparisons = results.comparisons
    standard_runs = _select_standard_runs(results)
    others = [variant for variant in results.variants if variant != results.against]
    yield f"We compared {results.join_variants(others)} with the baseline {results.name_variant(results.against)}."
    if results.untrained is not None and (name := results.name_variant(results.untrained)) != BASE_MODEL:
        yield f"The variant {name} is the untrained model."
    if omitted := {str(name) for runs in comparisons.sources for name in runs.runs["variant"]} - set(results.variants):
        yield f"This comparison leaves out {pluralize(len(omitted), 'other variant')} of the study."
    if len(standard_runs):
        yield f"{_each_run_phrase(results, standard_runs)} was trained with the settings in the table below."
        if any(_join_column_values(standard_runs, key) for key in ("algorithm.step", "algorithm.loss")):
            yield "A custom function can ignore or override these settings."
    table, histories = _select_trained_runs(results), comparisons.histories
    origins = {"used a custom trainer": histories.sets_own_length, "was imported from files": histories.is_unplanned}
    for origin, has_origin in origins.items():
        if len(part := table[has_origin[table.index].to_numpy(dtype=bool)]):
            yield f"{_each_run_phrase(results, part)} {origin}."
    yield from results.selection_notes


def _join_column_values(table: pd.DataFrame, name: str) -> str:
    return join_with_conjunction(sorted(set(table[name].dropna())), "or") if name in table else ""


def _describe_seeds(results: PublicationResults) -> Iterator[str]:
    runs = results.comparisons.runs
    table = _select_trained_runs(results)
    seedless = runs.seedless_ids
    groups = dict[str, list[str]]()
    if seedless and table["variant"].is_unique:  # single runs have been given one seed, so that they form pairs
        seedless = frozenset(table.index)
    for variant, rows in table.groupby("variant", sort=False):
        seeds = set(map(int, rows["seed"]))
        noun = "seeds" if len(seeds) > 1 else "seed"
        seed_note = "" if seedless & set(rows.index) else f" ({noun} {format_seed_ranges(seeds)})"
        groups.setdefault(pluralize(len(rows), "run") + seed_note, []).append(str(variant))
    if len(groups) == 1 and len(next(iter(groups.values()))) == len(set(results.variants) - {results.untrained}):
        yield f"{_each_variant_phrase(results).capitalize()} has {next(iter(groups))}."
    else:
        counts = []
        for count, variants in groups.items():
            preposition = "of each of" if len(variants) > 1 else "of"
            counts.append(f"{count} {preposition} {results.join_variants(variants)}")
        yield f"The study has {'; '.join(counts)}."
    if (
        _format_distinct_values(_select_standard_runs(results), BASE_SEED)
        and (num_bases := len(list_base_seeds(runs))) != 1
    ):
        start = (
            "Each seed has its own base model"
            if has_base_model_per_seed(runs)
            else f"The runs start from {num_bases} base models"
        )
        is_general = has_base_model_per_seed(runs) or num_bases >= MIN_BASES_FOR_RECIPE
        scope = "base models that are trained the same way" if is_general else "these models"
        yield f"{start}. Paired runs share their base model, and intervals apply to {scope}."


def _describe_training_budget(results: PublicationResults) -> Iterator[str]:
    comparisons = results.comparisons
    standard_runs = _select_standard_runs(results)
    others = _select_trained_runs(results).drop(index=standard_runs.index)
    if len(others) and not comparisons.runs.has_one_step:
        last = comparisons.histories.last[others.index].dropna()
        if len(last):
            yield f"{_each_run_phrase(results, others)} has values up to step {_format_min_to_max(last)}."
    if comparisons.budget is not XAxis.step:
        yield (
            f"We compared runs{comparisons.budget.at_equal}: at the largest amount that the compared runs have all "
            "reached, with linear interpolation between logged values."
        )


def _format_min_to_max(values: pd.Series[float]) -> str:
    return " to ".join(dict.fromkeys(f"{value:.0f}" for value in (values.min(), values.max())))


def _describe_endpoints(results: PublicationResults) -> Iterator[str]:
    comparisons = results.comparisons
    main = results.main
    columns = results.columns
    has_mean = any(column.endpoint == BENCHMARK_MEAN for column in columns)
    others = [column for column in columns if not column.is_headline]
    stated = {evaluation.endpoint for evaluation in results.evaluations}
    if has_mean:
        stated |= results.benchmark_ids.keys() | ({BENCHMARK_MEAN} - {column.endpoint for column in results.described})
    others = [column for column in others if column.endpoint not in stated]
    if main:
        verb = "endpoint is" if len(main) == 1 else "endpoints are"
        yield f"The main {verb} {join_with_conjunction(_describe_endpoint(results, column) for column in main)}."
    if others:
        verb = "also report" if main else "report"
        yield f"We {verb} {join_with_conjunction(_describe_endpoint(results, column) for column in others)}."
    if has_mean:
        benchmark_list = join_with_conjunction(
            _describe_benchmark(results, name) for name in comparisons.endpoints.benchmarks
        )
        is_mean_shown = any(column.endpoint == BENCHMARK_MEAN for column in results.described)
        weights = " Each has the same weight in the mean." if is_mean_shown or is_mean_of_sets(comparisons.runs) else ""
        main_word = "main " if results.evaluations else ""
        subject = f"parts of the {main_word}benchmark" if results.has_parts else f"{main_word}benchmarks"
        yield f"The {subject} are {benchmark_list}.{weights}"
    yield from _describe_weight_average(results)
    yield from _describe_evaluation_size(results, (main or columns)[0])
    if side := [column.name for column in results.described if column.role == "side"]:
        yield f"We also report the {join_with_conjunction(side, 'and the')}, without a test."
    for name, evaluation in {item.label.partition("/")[0]: item for item in results.evaluations}.items():
        changes = f", with {join_with_conjunction(evaluation.settings)}" if evaluation.settings else ""
        yield f"{results.name_benchmark(name)} is a further benchmark{changes}."
        yield from [f"{evaluation.note}."] if evaluation.note else []
    if sample := describe_scored_sample(comparisons.runs):
        yield f"{sample}."
    budget_name = "steps" if comparisons.budget is XAxis.step else "budget"
    if any(difference.definition.when == EARLY for difference in results.differences):
        yield f"Early values are means over the first quarter of the {budget_name}."
    if any(difference.definition.is_late for difference in results.differences):
        yield f"Late values are means over the last quarter of the {budget_name}."


def _describe_endpoint(results: PublicationResults, column: EndpointColumn) -> str:
    """Describes an endpoint, with the name that another tool logged it under."""
    comparisons = results.comparisons
    measured = comparisons.endpoints.define(column.endpoint)
    key = complete_metric_key(measured.key, comparisons.runs.logged)
    logged = [
        logged_name
        for logged_name, minrl_key in comparisons.runs.declared.names.items()
        if minrl_key == key != logged_name
    ]
    words = name_with_weights(measured)
    text = f"the metric {key}" if words == key else f"the {words}"
    if logged:
        text += f" (logged as {join_with_conjunction(logged, 'or')})"
    return text


def _describe_benchmark(results: PublicationResults, name: str) -> str:
    table = results.comparisons.runs.runs
    settings = [
        form.format(text)
        for key, form in _EVAL_FORMATS.items()
        if (text := _format_distinct_values(table, f"{key}.{name}"))
    ]
    return results.name_benchmark(name) + (f" ({', '.join(settings)})" if settings else "")


def _describe_weight_average(results: PublicationResults) -> Iterator[str]:
    """Defines the averaged weights, if a reported score is theirs."""
    metrics = results.comparisons.runs.metrics
    if not any(is_averaged_weights_key(difference.definition.key) for difference in results.differences):
        return
    is_power = (metrics["key"] == keys.AVERAGE_POWER) & metrics["run_id"].isin(_select_trained_runs(results).index)
    if power := _format_distinct_values(metrics[is_power], "value"):
        yield (
            "The averaged weights are a weighted mean of the trained parameters over all steps, in which the "
            f"first fraction x of the steps has the total weight x to the power of {power}."
        )


def _describe_evaluation_size(results: PublicationResults, column: EndpointColumn) -> Iterator[str]:
    """The size of the evaluation, which only minrl's trainer records."""
    runs, standard_runs = results.comparisons.runs, _select_standard_runs(results)
    key = complete_metric_key(results.comparisons.endpoints.define(column.endpoint).key, runs.logged)
    section, _, metric = key.rpartition("/")
    if not section.endswith(f"/{keys.VAL_ALL}") or len(standard_runs) < len(_select_trained_runs(results)):
        return
    # The k of pass@k can be smaller than the number of responses, which only the accuracy's name has.
    prefix = f"{section}/{keys.AVERAGE_AT}"
    counts = sorted(int(name.removeprefix(prefix)) for name in runs.logged if name.startswith(prefix))
    if not counts:
        return
    name, when = keys.split_evaluation_key(key)[0], "Each evaluation during training"
    if key.startswith(keys.AFTER_TRAINING):
        when = f"The evaluation on {results.name_benchmark(name)}" if name else "The evaluation after training"
        sizes = runs.metrics[
            runs.metrics["key"] == keys.evaluation_key(name, keys.final_key(keys.VAL_ALL, keys.PROBLEMS))
        ]
        standard_runs = pd.DataFrame({"heldout": sizes["value"]})
    size = _format_distinct_values(standard_runs, "heldout")
    problems = f"each of {size} held-out problems" if size else "each held-out problem"
    if metric in (keys.GREEDY_ACCURACY, keys.GREEDY_SCORE):
        yield f"{when} decoded one greedy response to {problems}."
    else:
        noun = "response" if counts == [1] else "responses"
        yield f"{when} sampled {join_with_conjunction(counts, 'or')} {noun} to {problems}."


def _describe_statistical_tests(results: PublicationResults) -> Iterator[str]:
    compared = [difference for difference in results.differences if difference.n and difference.untested is None]
    groups: dict[ComparisonMethod, list[PairedDifference]] = {}
    for difference in compared:
        groups.setdefault(difference.method, []).append(difference)
    for method, members in groups.items():
        yield format_as_sentence(
            f"{_describe_test_scope(results, members, compared) if len(groups) > 1 else ''}{_TEST_DESCRIPTIONS[method]}"
        )
    if any(difference.is_tested for difference in compared):
        yield f"We call a difference significant at the 5% level{describe_holm_correction(results)}."
        looks = results.comparisons.looks.sizes
        yield "Confidence intervals have a level of 95%, and are not corrected for multiple comparisons."
        if len(looks) > 1:
            yield (
                f"Tests and intervals are corrected for analyses planned after {join_with_conjunction(looks)} seeds "
                "(Pocock)."
            )


def _describe_test_scope(
    results: PublicationResults, members: list[PairedDifference], compared: list[PairedDifference]
) -> str:
    """Names the variants that used a test, as ``for A and B, ``. Adds endpoints if a variant used several tests."""
    by_endpoints: dict[str, list[str]] = {}
    for variant in dict.fromkeys(difference.of for difference in members):
        endpoints = [difference.label for difference in members if difference.of == variant]
        is_all = len(endpoints) == sum(difference.of == variant for difference in compared)
        by_endpoints.setdefault("" if is_all else f" in {join_with_conjunction(endpoints)}", []).append(variant)
    subjects = [results.join_variants(variants) + scope for scope, variants in by_endpoints.items()]
    return f"for {' and for '.join(subjects)}, "


def _list_tuning_records(results: PublicationResults) -> list[tuple[Mapping[str, Any], pd.DataFrame]]:
    """The record of `minrl tune` for each group of variants with the same tuned settings, with their compared runs."""
    table = _select_trained_runs(results)
    records = []
    for runs in results.comparisons.sources:
        tuned, record = list_tuned_variants(runs), (runs.plan or EMPTY_PLAN).get("tuned", {})
        for settings in dict.fromkeys(tuned.values()):
            variants = [variant for variant in tuned if tuned[variant] == settings]
            rows = table[table.index.isin(runs.runs["run_id"]) & table["variant"].isin(variants)]
            records.append(({**record, "over": {key: record["over"][key] for key in settings}}, rows))
    return [(record, rows) for record, rows in records if len(rows)]


def _describe_best_values(results: PublicationResults) -> Iterator[str]:
    """The values that each variant was trained at. The notes of the differences name the best ones."""
    by_text: dict[str, list[str]] = {}
    for variant, choice in _list_searched_variants(results).items():
        tried = {name: values for name, values in choice.ever_tried.items() if len(values) > 1}
        reported = "the best value"
        if choice.narrowed:  # the user has chosen
            reported = " and ".join(
                f"{name_setting_in_words(key)} = {format_setting_value(choice.kept.get(key))}" for key in tried
            )
        by_text.setdefault(f"we tuned {_format_search_space(tried)}, and report {reported}", []).append(variant)
    for text, variants in by_text.items():
        yield f"For {results.join_variants(variants)}, {text}."
    has_scale = any(LR_SCALE in choice.ever_tried for choice in _list_searched_variants(results).values())
    if has_scale and (rate := _format_distinct_values(_select_standard_runs(results), LR)):
        yield f"The learning rate is {rate} times its multiplier (lr_scale)."
    faults = [read_fault(value) for value in list_dropped_values(results.comparisons.runs)]
    if None in faults:
        yield (
            f"After {FIRST_SEEDS} seeds, a value got no further ones once it trailed the best by more than "
            f"{MAX_STANDARD_ERRORS} standard errors."
        )
    if reasons := dict.fromkeys(filter(None, faults)):
        yield f"A value got no further seeds after a run that {join_with_conjunction(reasons, 'or')}."


def _list_searched_variants(results: PublicationResults) -> dict[str, VariantChoice]:
    """The compared variants that were trained at several values, also in earlier versions of their sweep file."""
    best = results.comparisons.choices
    choices = best.by_variant.items() if best else ()
    return {variant: choice for variant, choice in choices if len(choice.cells) > 1 or choice.narrowed}


def _format_search_space(over: Mapping[str, Sequence[Any]]) -> str:
    return " and ".join(
        f"{name_setting_in_words(key)} over {join_with_conjunction(map(format_setting_value, values))}"
        for key, values in over.items()
    )


def _describe_tuning(results: PublicationResults) -> Iterator[str]:
    records = _list_tuning_records(results)
    for record, rows in records:
        search_space = record["over"]
        seeds = record.get("seeds")
        is_all = set(rows["variant"]) == set(_select_trained_runs(results)["variant"])
        seed_note = ""
        if seeds:
            noun = "seeds" if len(seeds) > 1 else "seed"
            seed_note = f", on separate runs with {noun} {format_seed_ranges(seeds)}"
        variants = _each_variant_phrase(results) if is_all else results.join_variants(rows["variant"])
        yield f"For {variants}, we tuned {_format_search_space(search_space)}{seed_note}."
        for key in search_space:
            if key in rows:
                by_value: dict[str, list[str]] = {}
                for variant, part in rows.groupby("variant", sort=False):
                    by_value.setdefault(
                        join_with_conjunction(dict.fromkeys(map(format_setting_value, part[key])), "or"), []
                    ).append(str(variant))
                chosen = [f"{value} for {results.join_variants(names)}" for value, names in by_value.items()]
                text = "; ".join(chosen) if len(chosen) > 1 else f"{next(iter(by_value))} for all of them"
                yield f"For {name_setting_in_words(key)}, we chose {text}."
    if records:
        yield TUNED_VERDICT_LIMIT


def _describe_failed_runs(results: PublicationResults) -> Iterator[str]:
    """Names every run that is left out, is not complete or has collapsed."""
    differences = results.differences
    by_endpoint: dict[str, list[ComparisonNote]] = {}
    for difference in differences:
        # Runs without a partner count in the comparisons of other variants.
        accounts = [run for run in difference.accounts if difference.n or run.unused != run_usage.NO_PARTNER]
        lines = (*run_usage.build_run_notes(accounts), *list_notes_without_advice(difference))
        by_endpoint.setdefault(difference.definition.label, []).extend(lines)
    if not_compared := {difference.of for difference in differences} - {
        difference.of for difference in differences if difference.n
    }:
        yield f"We could not compare {results.join_variants(not_compared)} with the baseline."
    runs = [run for difference in differences for run in difference.accounts]
    if all(run.used for run in runs):
        yield "We excluded no runs from the reported results."
    yield from (f"{note.capitalized}." for note in run_usage.merge_endpoint_notes(by_endpoint))
    if any(
        run.condition in FAILED_STATUSES
        for difference in differences
        if difference.is_tested
        for run in difference.accounts
    ):
        yield "A difference is significant only if it remains so when failed runs count against it."
    yield from _describe_collapsed_runs(results)


def _describe_collapsed_runs(results: PublicationResults) -> Iterator[str]:
    column = (results.main or results.columns)[0]
    runs = [run for difference in results.differences for run in difference.accounts]
    effects = [
        f"{format_effect_with_unit(rest)} instead of {format_effect_with_unit(ranked.difference)} for {rest.names[0]}"
        for ranked in column.ranked
        if (rest := ranked.difference.without_collapsed) is not None
    ]
    collapses = results.comparisons.collapses
    if any(run.collapse and run.used for run in runs):
        yield "Collapsed runs stay in the analysis."
    elif any(run.collapse for run in runs):
        return
    elif collapses.falls or (collapses.is_checked and not _select_trained_runs(results)["point"].is_unique):
        criteria = []
        if collapses.falls:
            criteria.append("its own peak")
        if not _select_trained_runs(results)["point"].is_unique:
            criteria.append("the other runs of its variant")
        yield f"No complete run collapsed, that is, ended far below {' or '.join(criteria)}."
    if effects:
        is_tested = any(ranked.difference.is_tested for ranked in column.ranked)
        half = f" ({PLUS_MINUS} half of the 95% interval)" if is_tested else ""
        yield (
            f"Without them, the difference in {column.ranked[0].difference.label} is "
            f"{join_with_conjunction(effects)}{half}."
        )


def _describe_caveats(results: PublicationResults) -> Iterator[str]:
    if results.accepts_differences:
        yield "We allowed runs to differ in further settings."
    for line in list_stored_import_warnings(results.comparisons.sources):
        yield format_as_sentence(f"The import of the runs gave a warning: {_ADVICE_CLAUSE.sub('', line)}")


def _describe_unrecorded_details(results: PublicationResults) -> Iterator[str]:
    """What authors must add from their own records."""
    runs = results.comparisons.runs
    table = _select_trained_runs(results)
    standard_runs = _select_standard_runs(results)
    others = table.drop(index=standard_runs.index)
    is_renumbered = runs.declared.has_seeds and table["variant"].is_unique  # single runs with different seeds
    missing = []
    if runs.seedless_ids and not is_renumbered:
        missing.append("the seeds")
    missing += [
        f"the {name}" for name in ("model", "task") if len(others) or not _join_column_values(standard_runs, name)
    ]
    if len(others) or not _format_distinct_values(standard_runs, "trainer.steps"):
        missing.append("the training budget" if runs.has_one_step else "the number of samples in a step")
    if len(others) and not any(difference.over_problems for difference in results.differences):
        missing.append("the size of the evaluation")
    if missing:
        scope = f" for {results.join_variants(others['variant'])}" if len(others) and len(standard_runs) else ""
        yield f"Not recorded by minrl{scope}: {join_with_conjunction(missing)}."
    tuned = {variant for _, part in _list_tuning_records(results) for variant in part["variant"]}
    tuned.update(_list_searched_variants(results), (tried.variant for tried in results.comparisons.tries))
    if runs.labelled_axes:
        labelled = join_with_conjunction(map(name_setting_in_words, runs.labelled_axes))
        yield f"We trained several values of {labelled}, and p is corrected as if each were a variant."
    elif runs.held:
        held = join_with_conjunction(map(name_setting_in_words, runs.held))
        yield f"We chose the compared value of {held} among those of the study, and no test allows for that choice."
    elif untuned := set(table["variant"]) - tuned:
        scope = f" for {results.join_variants(untuned)}" if tuned - {None} else ""
        yield f"No tuning of hyperparameters is recorded{scope}."
