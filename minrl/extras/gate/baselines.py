"""Stores the runs of a baseline in a small text file that can be committed, and reads it as an imported study.

The variant has the name of the file, so that it differs from the new runs of the same sweep. The file also has what
the conditions of a comparison need: the `Provenance` of each run, the metrics that they read, and hashes of the ids of
its problems.
"""

import json
import re
from collections.abc import Mapping, Sequence
from math import isfinite
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.compare.choice_effects import INDIRECT_SUFFIX, LOG_SUFFIX
from minrl.analysis.compare.compared_runs import has_training_logs
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.provenance import read_hashed_problem_ids, read_problem_set_hashes, read_provenance
from minrl.analysis.compare.reward_parts import find_reward_components
from minrl.analysis.compare.rivals import measure_scores
from minrl.analysis.compare.same_measure import ACC_METRIC
from minrl.analysis.compare.same_problems import MAX_UNSHARED_SHARE
from minrl.analysis.imports.baseline_file import (
    BASELINE_FORMAT,
    BASELINE_SETUP_COLUMNS,
    BASELINE_VERSION,
    has_baseline_format,
)
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_benchmark_metrics
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.evaluation_settings import (
    is_length_limit,
    is_model_setting,
    is_numeric_eval_setting,
    is_problem_count,
    is_sampling_setting,
    is_training_length,
)
from minrl.analysis.measures.headlines import choose_primary_endpoints, choose_table_endpoints, is_measured_by
from minrl.analysis.measures.metric_aliases import find_metrics_named_like
from minrl.analysis.measures.name_words import is_result_metric
from minrl.analysis.measures.number_format import format_metric_value
from minrl.analysis.measures.statuses import FAILED_STATUSES, CompletionStatus, find_run_statuses
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, list_base_seeds
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core import keys, run_score
from minrl.core.errors import ConfigError
from minrl.core.guessed_verdicts import GUESSED_KEYS
from minrl.core.outputs import write_output
from minrl.core.values import format_axis_values, join_truncated, pluralize
from minrl.extras.gate.new_runs import find_other_benchmarks
from minrl.extras.gate.requirements import compute_margin_power

_STUDY_FILE_KEYS = ("study_files", "main", "stated")  # what a study file adds to the metadata
_CHECKED_METRICS = (
    keys.final_key(keys.VAL_ALL, keys.PROBLEMS),  # this and the next decide which final score is compared
    keys.AVERAGE_POWER,
    keys.GROUP_OTHER_PROBLEMS,
    ACC_METRIC,
)
_INCOMPLETE = "a baseline needs complete runs, and"


def save_baseline(comparisons: Comparisons, variant: str, path: Path, metrics: Sequence[str] = ()) -> list[str]:
    """Writes the curves of a variant's main result and of `metrics`. Returns lines on the margins that suit it.

    Raises `ConfigError` if `path` is another kind of file, if the variant has runs at several values of an axis without
    a best value, or fewer than two, and if a run is not complete.
    """
    if path.suffix.lower() != ".json" or (path.exists() and not has_baseline_format(path)):
        raise ConfigError(f"--save-baseline {path} must be a new file that ends in .json, or an earlier baseline")
    runs = comparisons.runs.select([variant])
    _check_baseline_runs(runs, find_run_statuses(comparisons.histories), variant)
    endpoints = list(
        map(
            comparisons.endpoints.resolve, [*metrics, *(choose_primary_endpoints(runs) or choose_table_endpoints(runs))]
        )
    )
    for name in endpoints:
        comparisons.endpoints.define(name)  # raises for an unknown metric
    saved_keys = _choose_metrics(comparisons, runs, endpoints)
    first_run = read_provenance(runs)[runs.runs["run_id"].iloc[0]]
    settings = _find_shared_settings(runs)
    sources = (source for source in comparisons.sources if variant in source.variants)
    names = {original: name for source in sources for original, name in source.declared.names.items()}
    content = {
        "format": BASELINE_FORMAT,
        "version": BASELINE_VERSION,
        "from": f"{variant} of {runs.sweep}",
        **{name: next(iter(runs.runs[name].dropna()), None) for name in BASELINE_SETUP_COLUMNS if name in runs.runs},
        "names": {original: minrl_name for original, minrl_name in names.items() if minrl_name in saved_keys},
        "benchmarks": runs.declared.benchmarks,
        **{key: value for key in _STUDY_FILE_KEYS if (value := getattr(runs.declared, key))},
        "only_benchmark": first_run.only_benchmark,
        "had_training_logs": first_run.had_training_logs or has_training_logs(runs),
        "settings": settings,
        **({"luck": luck} if (luck := _measure_luck(comparisons, variant, saved_keys)) else {}),
        "problem_ids": _build_problem_id_records(runs, saved_keys),
        "runs": [_build_run_record(row, runs, saved_keys, settings) for row in runs.runs.to_dict("records")],
    }
    text = json.dumps(content, indent=1, ensure_ascii=False, allow_nan=False)
    write_output(path, re.sub(r"\[\n[-\d\s,.e+nul]+\]", lambda match: json.dumps(json.loads(match[0])), text) + "\n")
    choice = comparisons.best and comparisons.best.by_variant.get(variant)
    at_best = f" at its best {' and '.join(format_axis_values(choice.values))}" if choice and choice.values else ""
    saved = f"Saved {pluralize(len(runs.runs), 'run')} of {variant}{at_best} as the baseline {path.stem} in {path}"
    notes = []
    if choice and (better := choice.rivals.find_better_removed_value()):
        values = " and ".join(format_axis_values(dict(better.first.values)))
        notes.append(
            f"{variant} was better at {values}, which has left the sweep file. The baseline does not know that."
        )
    return [
        f"{saved}: {join_truncated(saved_keys, 6)}.",
        *notes,
        *_describe_suitable_margins(comparisons, variant, endpoints[0], len(runs.runs)),
    ]


def _measure_luck(comparisons: Comparisons, variant: str, saved_keys: Sequence[str]) -> dict[str, float]:
    """How much the choice of the variant's values has raised each endpoint that the file will have."""
    if comparisons.choices is None or variant not in comparisons.choices.by_variant:
        return dict(comparisons.runs.declared.luck.get(variant, {}))
    rivals, endpoints = comparisons.choices.by_variant[variant].rivals, comparisons.at_all_values().endpoints
    luck = {}
    for name in (*ENDPOINTS, *saved_keys, *([BENCHMARK_MEAN] if endpoints.benchmarks else [])):
        if name == BENCHMARK_MEAN or any(is_measured_by(key, [name]) for key in saved_keys):
            scores = measure_scores(endpoints.runs, name, endpoints.define(name))
            suffix = "" if scores.has_endpoint(rivals.deciding.endpoint) else INDIRECT_SUFFIX
            luck[name + suffix] = rivals.estimate_luck(scores)
            if find_metrics_named_like("kl", [scores.endpoint.key]):
                luck[name + LOG_SUFFIX + suffix] = rivals.estimate_luck(scores._replace(is_log=True))
    return {name: value for name, value in luck.items() if value and isfinite(value)}


def _choose_metrics(comparisons: Comparisons, runs: Runs, endpoints: Sequence[str]) -> list[str]:
    """The metrics behind the endpoints `endpoints`, and all that the conditions and the gate read."""
    shown = [
        *endpoints,
        *comparisons.endpoints.benchmarks.values(),
        *find_benchmark_metrics(runs).values(),
        "score",
        "final_score",
    ]
    if not comparisons.collapses.by_run.keys().isdisjoint(runs.runs["run_id"]):  # any score may show the collapse
        shown += choose_table_endpoints(runs)
    needed = {key for key in runs.logged if is_measured_by(key, shown)}
    if not runs.has_standard_metrics:
        logged_as = {
            original for original, minrl_name in comparisons.runs.declared.names.items() if minrl_name in needed
        }
        needed |= set(filter(is_result_metric, find_other_benchmarks(needed | logged_as, runs.logged)))
        needed |= {part for key in needed for part in find_reward_components(key, runs.logged)}
        last_steps = runs.metrics.groupby("key", observed=True)["step"].max()
        if last_steps[last_steps.index.isin(needed)].max() < last_steps.max():  # it shows the length of training
            needed.add(str(last_steps.idxmax()))
    needed.update(_CHECKED_METRICS)
    if not comparisons.endpoints.measure.is_share:
        needed.update(comparisons.endpoints.define(name).key for name in (*endpoints, "score"))
        needed.update((run_score.FINAL + keys.SCORE, *GUESSED_KEYS))
    predicates = [is_problem_count, is_training_length, is_numeric_eval_setting, is_sampling_setting]
    if runs.has_one_step:
        predicates += [is_length_limit, is_model_setting]
    return [
        key
        for key in runs.logged
        if key != BENCHMARK_MEAN and (key in needed or any(predicate(key) for predicate in predicates))
    ]


def _build_problem_id_records(runs: Runs, saved_keys: Sequence[str]) -> dict[str, dict[str, str]]:
    """The hashed ids of each set of problems. A set that is ``like`` an earlier one lists only the ids that differ.

    A set that is far from that of every last step is left out, because the checks allow only a few unshared problems.
    """
    records: dict[str, dict[str, str]] = {}
    full_sets: dict[str, frozenset[str]] = {}
    run_ids = set(runs.runs["run_id"])
    for key in saved_keys:
        names = read_problem_set_hashes(runs, key)
        for (run, step), ids in sorted(read_hashed_problem_ids(runs, key).items(), reverse=True):
            name = names[run][step]
            if name in records or run not in run_ids:
                continue
            similar = (other for other in full_sets if len(ids ^ full_sets[other]) <= 3 * MAX_UNSHARED_SHARE * len(ids))
            if like := next(similar, None):
                records[name] = {"like": like, "ids": " ".join(sorted(ids ^ full_sets[like]))}
            elif step == max(names[run]):
                records[name] = {"ids": " ".join(sorted(ids))}
                full_sets[name] = ids
    return records


def _check_baseline_runs(runs: Runs, statuses: Mapping[str, CompletionStatus], variant: str) -> None:
    if runs.runs["point"].nunique() > 1:
        raise ConfigError(f"{variant} has runs at several values of {', '.join(runs.axes)}: choose one with --at")
    by_seed = pd.Series([statuses[run] for run in runs.runs["run_id"]], runs.runs["seed"])
    if len(incomplete := by_seed[by_seed.isin([*FAILED_STATUSES, CompletionStatus.unfinished])]):
        runs_text = join_truncated([f"seed {seed} ({condition})" for seed, condition in incomplete.items()], 5)
        raise ConfigError(f"{_INCOMPLETE} {variant} has {runs_text}: repeat them, or use --only-seeds")
    provenances = [read_provenance(runs)[run] for run in runs.runs["run_id"]]
    if reported := next(
        (recorded.reported for recorded in provenances if recorded.reported not in ("", "unfinished")), None
    ):
        raise ConfigError(f"{_INCOMPLETE} one of {variant} is marked as {reported}: use --only-seeds")
    if len(by_seed) < 2:
        raise ConfigError(f"{variant} has one run, which shows no spread: repeat it with other seeds, at least twice")


def _find_shared_settings(runs: Runs) -> dict[str, str]:
    first, *others = (read_provenance(runs)[run].settings for run in runs.runs["run_id"])
    return {name: value for name, value in first.items() if all(settings.get(name) == value for settings in others)}


def _build_run_record(
    row: Mapping[Any, Any], runs: Runs, saved_keys: Sequence[str], shared_settings: Mapping[str, str]
) -> dict[str, Any]:
    rows = runs.metrics[(runs.metrics["run_id"] == row["run_id"]) & runs.metrics["key"].isin(saved_keys)]
    curves: dict[str, dict[str, Any]] = {
        str(key): {
            "steps": part["step"].tolist(),
            "values": [value if isfinite(value) else None for value in part["value"]],
        }
        for key, part in rows.groupby("key", observed=True)
    }
    for key, curve in curves.items():
        by_name: dict[str, list[int]] = {}
        for step, name in read_problem_set_hashes(runs, key).get(row["run_id"], {}).items():
            by_name.setdefault(name, []).append(step)
        if by_name:
            curve |= {"problems": by_name}
    extra_fields: dict[str, Any] = {"base_seed": int(row[BASE_SEED])} if list_base_seeds(runs) else {}
    recorded = read_provenance(runs)[row["run_id"]]
    settings = {name: value for name, value in recorded.settings.items() if name not in shared_settings}
    optional = {"status": recorded.reported, "averaged": recorded.is_averaged, "settings": settings}
    extra_fields |= {name: value for name, value in optional.items() if value}
    return {
        "seed": None if row["run_id"] in runs.seedless_ids else int(row["seed"]),
        **extra_fields,
        "metrics": curves,
    }


def _describe_suitable_margins(comparisons: Comparisons, variant: str, endpoint: str, num_runs: int) -> list[str]:
    sd, scale = comparisons.variant_sd(variant, endpoint), comparisons.endpoints.find_scale(endpoint)
    mean, spread = (format_metric_value(value, scale, 3) for value in (comparisons.variant_mean(variant, endpoint), sd))
    lines = [f"{comparisons.endpoints.define(endpoint).label}: mean {mean}, standard deviation {spread}."]
    table = comparisons.runs.runs[comparisons.runs.runs["variant"] == variant]
    seeds = dict(zip(table["run_id"], table["seed"], strict=True))
    collapsed_seeds = [str(seed) for run, seed in seeds.items() if run in comparisons.collapses.by_run]
    if collapsed_seeds:
        lines.append(f"warning: seed {', '.join(collapsed_seeds)} collapsed. The wider spread can hide regressions.")
    if not sd > 0:
        return [*lines, "warning: the runs do not differ, so they can raise no alarm. Check that the seed is used."]

    def describe_margin(num_new_runs: int) -> str:
        fit = compute_margin_power(
            0.0,
            sd,
            sd * np.sqrt(1 / num_new_runs + 1 / num_runs),
            num_runs - 1 if num_new_runs < MIN_UNITS else min(num_new_runs, num_runs) - 1,
        )
        return f"{format_metric_value(fit.margin, scale, 3)} with {pluralize(num_new_runs, 'new run')}"

    excess = f"{describe_margin(1)}, {describe_margin(2)}"
    lines.append(f"The gate detects a regression in 80% of jobs if it exceeds the margin by {excess}.")
    if num_runs >= MIN_UNITS:
        lines.append(
            f"An unchanged trainer passes 80% of jobs if the margin is {describe_margin(3)}, {describe_margin(5)}."
        )
    return lines
