"""The main result on the first screen: one row per variant, the finding as a sentence, and the next command."""

from __future__ import annotations

import math
import shlex
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.contrast import has_standard_endpoints
from minrl.analysis.compare.footnotes import describe_test_methods, list_unchecked_notes
from minrl.analysis.compare.ranking import AdjustedDifference
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_untrained_variant
from minrl.analysis.measures.end_scores import END_SCORE, FINAL_EVAL_ENDPOINTS
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.headlines import choose_headline_endpoints
from minrl.analysis.measures.histories import complete_metric_key
from minrl.analysis.measures.number_format import format_metric_value
from minrl.analysis.measures.outcomes import find_held_out_keys
from minrl.analysis.measures.statuses import CompletionStatus
from minrl.analysis.runs import Runs, is_imported
from minrl.analysis.runs.completeness import RunState, get_trial_states
from minrl.analysis.runs.untrained import read_base_evaluation
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core import keys
from minrl.core.commands import format_cli_command
from minrl.core.installation import minrl_executable
from minrl.core.run_score import format_percent
from minrl.dashboards.documents.percent_format import EndpointFormatter
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot
from minrl.sweeps.file.spec import list_built_in_sweeps
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.progress.conclusion import suggest_add_seeds_command
from minrl.trainer.config.base_evaluation import NO_BASE_EVALUATION

TABLE_NOTE = (
    "Means over finished runs. \N{PLUS-MINUS SIGN} half of the 95% interval of the difference. *: significant after "
    "correction for {} (Holm, 5%)."
)
PROVISIONAL_NOTE = "In brackets: the newest evaluation of variants without a finished run."


def build_main_result_table(
    snapshot: RunsSnapshot, column: EndpointColumn | None, against: str, names: Mapping[str, str]
) -> dict[str, Any]:
    """The headline of every variant before and after training, and its difference from `against` in `column`.

    title, variants, head, rows (text), note, method (the note without the signs of the table). `against` comes first,
    then the others, largest difference first.
    """
    comparisons = snapshot.comparisons
    runs = comparisons.runs
    ranked = column.ranked if column else ()
    variants = dict.fromkeys([against, *(entry.difference.of for entry in ranked), *comparisons.variants])
    formatter = EndpointFormatter.from_differences(entry.difference for entry in ranked) if ranked else None
    differences = _format_starred_differences(ranked, formatter) if formatter else {}
    endpoint = comparisons.resolve_endpoint(
        column.endpoint if column else next(iter(choose_headline_endpoints(runs)), END_SCORE)
    )
    evaluated = find_held_out_keys(runs).get(keys.VAL_ALL) if endpoint in ("score", *FINAL_EVAL_ENDPOINTS) else None
    measured = comparisons.get_endpoint_definition(endpoint)
    scale = comparisons.display_scale(endpoint)
    before, newest = _initial_and_latest_means(runs, evaluated[0] if evaluated else measured.key)
    final_bases = _read_final_base_scores(comparisons, endpoint)
    before = {**before, **{variant: value for variant, value in final_bases.items() if value is not None}}
    is_final = is_imported(runs) and runs.has_one_step
    has_before = not is_imported(runs) or (bool(before.keys() - {find_untrained_variant(runs)}) and not is_final)

    def format_mean(value: float) -> str:
        if formatter:
            return formatter.format_mean(value)
        return (format_percent(value) or "-") if measured.is_share else format_metric_value(value, scale, 3)

    after = {
        variant: _format_final_or_latest(
            comparisons.variant_mean(variant, endpoint, against if ranked else None), newest.get(variant), format_mean
        )
        for variant in variants
    }
    lines = []
    for variant in variants:
        line = [names[variant]]
        if has_before:
            line.append(format_mean(before.get(variant, math.nan)))
        line.append(after[variant])
        if ranked:
            line.append(differences.get(variant, ""))
        lines.append(line)

    is_after_training = endpoint in FINAL_EVAL_ENDPOINTS
    title = measured.words if runs.has_one_step and not is_after_training else measured.subject
    title = measured.shown_as or title
    if endpoint in (*ENDPOINTS, BENCHMARK_MEAN):
        title = title.capitalize()
    if not is_final:
        if has_before:
            title += " before and"
        title += " after training" if is_after_training else " late in training"

    head = ["variant"]
    if has_before:
        head.append("before")
    if is_final:
        head.append("value")
    elif is_after_training:
        head.append("after")
    else:
        head.append("late")
    if formatter:
        unit = ", points" if formatter.is_points else ""
        head.append(f"minus {names[against]}{unit}")

    notes = [PROVISIONAL_NOTE] if any(text.startswith("(") for text in after.values()) else []
    if has_before and any(value is None and variant in before for variant, value in final_bases.items()):
        notes.append(NO_BASE_EVALUATION)
    notes += describe_test_methods([entry.difference for entry in ranked], names)
    notes += list_unchecked_notes(entry.difference for entry in ranked)
    method = " ".join(notes)
    if column and any(entry.difference.is_tested for entry in ranked):
        notes.insert(
            0, TABLE_NOTE.format("all variants and columns" if column.family > 1 else "the number of variants")
        )
    texts = {"title": title, "note": " ".join(notes), "method": method}
    return {**texts, "variants": list(variants), "head": head, "rows": lines}


def _format_starred_differences(ranked: Sequence[AdjustedDifference], formatter: EndpointFormatter) -> dict[str, str]:
    """The difference of each variant as text, with a star if it is significant."""
    sizes = {}
    for entry in ranked:
        text = formatter.format_difference(entry.difference)
        if entry.is_clear:
            text += " *"
        sizes[entry.difference.of] = text
    return sizes


def _read_final_base_scores(comparisons: Comparisons, endpoint: str) -> dict[str, float | None]:
    """The base model's value for each variant whose `endpoint` is from the final evaluation; None if it has none."""
    runs = comparisons.runs
    means: dict[str, float | None] = {}
    for variant, table in runs.runs.groupby("variant", observed=True):
        key = comparisons.get_endpoint_definition(comparisons.resolve_endpoint(endpoint, str(variant))).key
        if key.startswith(keys.AFTER_TRAINING) and table["state"].isin(keys.ENDED).any():
            values = read_base_evaluation(replace(runs, runs=table), complete_metric_key(key, runs.logged))
            means[str(variant)] = None if values is None else float(values.mean())
    return means


def _initial_and_latest_means(runs: Runs, key: str) -> tuple[Mapping[str, float], Mapping[str, float]]:
    """The mean of the metric `key` at step 0 and at the last step of each run, by variant."""
    metric_rows = runs.metrics.loc[runs.metrics["key"] == key, ["run_id", "variant", "step", "value"]]
    last = metric_rows.drop_duplicates("run_id", keep="last")
    return _mean_by_variant(metric_rows[metric_rows["step"] == 0]), _mean_by_variant(last)


def _mean_by_variant(metric_rows: pd.DataFrame) -> dict[str, float]:
    means = metric_rows.groupby("variant", observed=True)["value"].mean()
    return {str(variant): float(value) for variant, value in means.items()}


def _format_final_or_latest(mean: float, newest: float | None, format_value: Callable[[float], str]) -> str:
    """The mean over finished runs. If there are none, the newest value in brackets."""
    return f"({format_value(newest)})" if math.isnan(mean) and newest is not None else format_value(mean)


def describe_variant_progress(snapshot: RunsSnapshot) -> dict[str, str]:
    """``5 runs done``, or ``3 of 5 runs done, 2 running``, by variant."""
    counts: dict[str, Counter[str]] = {}
    for runs in snapshot.sources:
        for variant, state in _list_trial_states(runs):
            counts.setdefault(variant, Counter())[state] += 1
    return {variant: _format_state_counts(state_counts) for variant, state_counts in counts.items()}


def collect_reported_statuses(snapshot: RunsSnapshot) -> dict[str, set[str]]:
    """By variant, the statuses of runs that `describe_variant_progress` covers."""
    statuses: dict[str, set[str]] = {}
    for runs in snapshot.sources:
        for variant, state in _list_trial_states(runs):
            statuses.setdefault(variant, {CompletionStatus.unfinished}).add(state)
    return statuses


def _list_trial_states(runs: Runs) -> list[tuple[str, str]]:
    """The variant and state of every planned trial. While trials are running, those without a run are waiting."""
    table = get_trial_states(runs)
    trial_states = table["standing"].astype(str)
    if (trial_states == RunState.running).any():
        trial_states = trial_states.replace(str(RunState.missing), str(TrialState.planned))
    return list(zip(table["variant"].astype(str), trial_states, strict=True))


def _format_state_counts(state_counts: Counter[str]) -> str:
    done, total = state_counts[RunState.done], state_counts.total()
    runs = "run" if total == 1 else "runs"
    if done == total:
        return f"{total} {runs} done"
    others = [f"{count} {state}" for state, count in state_counts.items() if state != RunState.done]
    return ", ".join([f"{done} of {total} {runs} done", *others])


def suggest_next_command(
    snapshot: RunsSnapshot, session: DashboardSession, ranked: Sequence[AdjustedDifference]
) -> dict[str, str] | None:
    """The most useful next step: command, what (its description). None if there is nothing left to do."""
    suggestion = _suggest_sweep_command(snapshot, session, ranked) or (
        _suggest_compare_command(session, ranked) if has_standard_endpoints(snapshot.runs) else None
    )
    if suggestion is None:
        return None
    arguments, description = suggestion
    if session.live_sweep_names and not session.sent:
        return {"command": format_cli_command(arguments, session.runs_dir, session.tracking_uri), "what": description}
    return {"command": f"{'minrl' if session.sent else minrl_executable()} {arguments}", "what": description}


def _suggest_sweep_command(
    snapshot: RunsSnapshot, session: DashboardSession, ranked: Sequence[AdjustedDifference]
) -> tuple[str, str] | None:
    """How to follow, resume or extend the sweep. None for several sweeps, and without a sweep file."""
    file = _find_sweep_file(snapshot, session)
    if file is None:
        return None
    [source] = snapshot.sources
    trial_states = [state for _, state in _list_trial_states(source)]
    num_left = sum(state not in keys.ENDED for state in trial_states)
    if RunState.running in trial_states:
        return f"status {shlex.quote(source.sweep)} --watch", "shows the time left"
    if num_left:
        return (
            f"sweep {shlex.quote(file)}",
            f"trains the {'trial that is' if num_left == 1 else f'{num_left} trials that are'} left",
        )
    if ranked and not any(entry.difference.is_tested for entry in ranked):
        arguments = suggest_add_seeds_command(source.runs["seed"].astype(int).tolist(), file)
        return (
            None
            if arguments is None
            else (arguments, f"adds seeds: {MIN_UNITS} or more for each variant give an interval")
        )
    return None


def _find_sweep_file(snapshot: RunsSnapshot, session: DashboardSession) -> str | None:
    """The page's only sweep, as an argument of `minrl sweep`. None if there is none."""
    if (
        len(session.given) != 1
        or len(session.live_sweep_names) != 1
        or len(snapshot.sources) != 1
        or is_imported(snapshot.sources[0])
    ):
        return None
    if "confirms" in (snapshot.sources[0].plan or {}):  # its file is that of the first sweep
        return None
    recorded_file = str((snapshot.sources[0].plan or {}).get("file", ""))
    if recorded_file in list_built_in_sweeps():
        return recorded_file
    return next((name for name in (session.given[0], recorded_file) if name and Path(name).is_file()), None)


def _suggest_compare_command(session: DashboardSession, ranked: Sequence[AdjustedDifference]) -> tuple[str, str] | None:
    """How to compare the variant with the largest difference in detail."""
    compared = [entry for entry in ranked if entry.difference.n]
    if not compared:
        return None
    largest = max(compared, key=lambda entry: (entry.is_clear, abs(entry.difference.effect))).difference
    sources = " ".join(map(shlex.quote, session.given))
    pair = f"--of {shlex.quote(largest.of)} --against {shlex.quote(largest.against)}"
    return f"compare {sources} {pair}", "shows how these two differ in settings, results, entropy and KL"
