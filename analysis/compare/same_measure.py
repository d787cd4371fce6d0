"""The condition that both sides have measured the same thing: sampling, limits, prompt, tools, reward and unit."""

from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.conditions import (
    SAME_MEASURE,
    Condition,
    ConditionState,
    is_start_model,
    make_acceptable_failure,
    merge_failed_conditions,
)
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.provenance import read_provenance
from minrl.analysis.compare.reward_parts import find_reward_mismatch
from minrl.analysis.compare.same_problems import is_problem_set_setting
from minrl.analysis.measures.evaluation_settings import (
    is_evaluation_setting,
    is_length_limit,
    is_numeric_eval_setting,
    is_sampling_setting,
    is_training_length,
)
from minrl.analysis.measures.headlines import classify_metric, infer_better_direction, is_accuracy
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.measures.name_words import is_accuracy_metric, is_benchmark_accuracy, is_named_in_percent
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.runs.evaluations import HEADLINE, read_logged_evaluations
from minrl.config.measurement import (
    NOT_SET,
    SAMPLING_PARAMETERS,
    TEMPERATURE,
    TOOL_PARAMS_PREFIX,
    SettingRole,
    classify_setting,
    effective_sampling_values,
)
from minrl.core import keys
from minrl.core.values import join_truncated
from minrl.records.planned_results import is_resolved_key

MEASURED_DIFFERENTLY = "measured differently"
_MIN_UNIT_FACTOR = 20  # scores that differ by this factor may be in different units
_MAX_PEER_RATIO = 1.25  # a factor between scores of one variant


def check_same_measure(runs: ComparedRuns) -> Condition:
    """Checks that both sides define the metric in the same way, and log it in the same unit."""
    if _have_one_evaluation(runs):
        return Condition(SAME_MEASURE)
    if (mismatch := _find_evaluation_mismatch(runs)) is not None:
        return mismatch
    definition = _check_same_definition(runs)
    return (
        merge_failed_conditions([*_find_sampling_mismatches(runs), *_find_measure_mismatches(runs), definition])
        or definition
    )


def _have_one_evaluation(runs: ComparedRuns) -> bool:
    """Whether all results have the same problems, prompt, sampling and grader, however the runs were trained."""
    logged = read_logged_evaluations(runs.histories.runs)
    entries = (logged.get(run, {}).get(runs.evaluation or HEADLINE) for run in runs.changed_evaluation_settings)
    results = {"" if entry is None else entry.key for entry in entries}
    return runs.has_standard_settings and len(results) == 1 and is_resolved_key(results.pop())


def _find_evaluation_mismatch(runs: ComparedRuns) -> Condition | None:
    """Fails if a named evaluation had other settings or data for some runs, also among the seeds of one variant."""
    changes = runs.changed_evaluation_settings
    provenances = read_provenance(runs.histories.runs)
    in_effect = {run: _resolve_evaluation_settings({**provenances[run].settings, **changes[run]}) for run in changes}
    texts = []
    for name in sorted({name for changed in changes.values() for name in changed}):
        values = {run: settings.get(name, "as planned") for run, settings in in_effect.items()}
        if len({changed.get(name) for changed in changes.values()}) > 1 and len(set(values.values())) > 1:
            originals = ([run.removesuffix(UNTRAINED_SUFFIX) for run in side] for side in runs.sides)
            by_side = ([values[run] for run in side if run in values] for side in originals)
            texts.append(f"{name} ({runs.format_by_side(*by_side)})")
    logged = read_logged_evaluations(runs.histories.runs)
    entries = (logged.get(run, {}).get(runs.evaluation or HEADLINE) for run in changes)
    if not texts and len({entry.fingerprint for entry in entries if entry and entry.fingerprint}) < 2:
        return None
    reason = f"the final evaluations differ in {join_truncated(texts, 3) or 'their size, data or left-out questions'}"
    remedy = "give all trials the same evaluation, and run the sweep again"
    return make_acceptable_failure(SAME_MEASURE, reason, remedy, MEASURED_DIFFERENTLY)


def _resolve_evaluation_settings(settings: Mapping[str, str]) -> dict[str, str]:
    """Gives both settings of each parameter of sampling the value that evaluations use."""
    sampling = effective_sampling_values(settings).items()
    resolved = {name: value for parameter, value in sampling for name in (parameter.own, parameter.inherited) if name}
    return {**settings, **resolved}


def _find_measure_mismatches(runs: ComparedRuns) -> Iterator[Condition]:
    numeric_settings = [name for name in runs.histories.runs.logged if _setting_affects_score(runs, name)]
    for setting in filter(
        None,
        (
            runs.describe_setting_mismatch(lambda name: _setting_defines_metric(runs, name)),
            runs.describe_numeric_mismatch(numeric_settings),
        ),
    ):
        yield make_acceptable_failure(
            SAME_MEASURE, f"the runs were measured with another {setting}", "measure both alike", MEASURED_DIFFERENTLY
        )
    if rewards := find_reward_mismatch(runs):
        yield make_acceptable_failure(SAME_MEASURE, rewards.reason, rewards.remedy, MEASURED_DIFFERENTLY)
    between_runs = (_describe_mixed_units(runs, key) for key in runs.metrics)
    if mixed := next(filter(None, between_runs), None) or _describe_mixed_benchmark_units(runs):
        yield make_acceptable_failure(SAME_MEASURE, mixed, "write all in one unit", "other unit")


def _check_same_definition(runs: ComparedRuns) -> Condition:
    if runs.has_standard_settings:
        return _check_same_correctness(runs) if infer_better_direction(runs.endpoint) else Condition(SAME_MEASURE)
    sides = runs.provenances(0), runs.provenances(1)
    of, against = ([run.logged_as.get(key, key) for run in side for key in runs.metrics] for side in sides)
    if of and against and set(of) != set(against):
        return Condition(
            SAME_MEASURE,
            ConditionState.unknown,
            f"the metric was logged under other names ({runs.format_by_side(of, against)})",
        )
    return Condition(SAME_MEASURE, ConditionState.unknown, "the files do not define the metric", is_unrecorded=True)


def _find_sampling_mismatches(runs: ComparedRuns) -> Iterator[Condition]:
    """Compares the temperature, top-p and limits that were in effect for a score of minrl's trainer."""
    if not runs.has_standard_settings or not infer_better_direction(runs.endpoint):
        return
    sides = [
        [effective_sampling_values(run.settings, runs.is_held_out) for run in runs.provenances(side)] for side in (0, 1)
    ]
    for quantity in SAMPLING_PARAMETERS:
        of, against = (sorted({run[quantity] for run in side if quantity in run}) for side in sides)
        if of and against and of != against:
            reason = f"the scores were measured with another {quantity.words} ({runs.format_by_side(of, against)})"
            remedy = (
                f"run all with {quantity.suggest_override(of + against)}"
                if runs.is_held_out
                else "compare held-out accuracy"
            )
            yield make_acceptable_failure(SAME_MEASURE, reason, remedy, MEASURED_DIFFERENTLY)


def _setting_defines_metric(runs: ComparedRuns, name: str) -> bool:
    """Whether this setting is part of the metric's definition."""
    if not runs.has_standard_settings:
        is_described = is_evaluation_setting(name) and not is_problem_set_setting(name) and not is_training_length(name)
        return (runs.is_held_out and is_described) or _setting_affects_score(runs, name)
    if name == TEMPERATURE.own:  # baseline files of earlier releases lack the temperature of training
        return runs.is_held_out and not runs.recorded_by_all("rollout.temperature")
    if classify_setting(name) is SettingRole.grading:
        return bool(infer_better_direction(runs.endpoint)) and (
            runs.recorded_by_all(name) or name.startswith(TOOL_PARAMS_PREFIX)
        )
    is_reward = any(key == keys.REWARD_MEAN or key.endswith(f"/{keys.SCORE}") for key in runs.metrics)
    return is_reward and name.startswith(_REWARD)


def _setting_affects_score(runs: ComparedRuns, name: str) -> bool:
    """Whether another tool's setting or column of numbers changes how this score is sampled or counted."""
    if is_length_limit(name):  # a curve with such a name is the longest response of each step
        is_setting = name not in runs.histories.runs.logged or runs.histories.runs.has_one_step
        return is_setting and infer_better_direction(runs.endpoint) > 0
    if is_sampling_setting(name) and not is_evaluation_setting(name):
        return infer_better_direction(runs.endpoint) > 0 and (runs.are_evaluations or not runs.is_held_out)
    return runs.is_held_out and is_numeric_eval_setting(name) and not runs.is_group_size(name)


def note_setting_assumptions(runs: ComparedRuns) -> Iterator[ComparisonNote]:
    """Names each differing setting that could also be one of the evaluation, and that is read as one of training."""
    if runs.has_standard_settings or not runs.is_held_out:
        return
    sizes = runs.describe_numeric_mismatch(filter(runs.is_group_size, runs.histories.runs.logged))
    sampling = runs.describe_setting_mismatch(
        lambda name: is_sampling_setting(name) and not _setting_defines_metric(runs, name)
    )
    for setting in filter(None, (sizes or runs.describe_setting_mismatch(runs.is_group_size), sampling)):
        yield ComparisonNote(
            NoteKind.assumed, runs.all_variants, setting, "read as a setting of training, not of the evaluation"
        )
    if runs.are_evaluations:
        recorded = (item for side in (0, 1) for run in runs.provenances(side) for item in run.settings.items())
        starts = {name for name, value in recorded if is_start_model(name, value, runs.all_variants)}
        if model := runs.describe_setting_mismatch(starts.__contains__):
            label = "read as the model before training, so a difference may have been there from the start"
            yield ComparisonNote(NoteKind.assumed, runs.all_variants, model, label)


# The settings that define a correct response in minrl's trainer, and the built-in values of `task.correct_by`.
_REWARD, _REWARD_WEIGHTS, _REWARD_PARAMS = "task.reward", "task.reward_weights", "task.reward_params"
_CORRECT_BY, _CORRECT_FROM = "task.correct_by", "task.correct_from"
_WITH_PROMPT = "task.prompt_in_solution_str"
_BY_SCORE, _BY_ACC = keys.SCORE, "acc"
ACC_METRIC = keys.reward_key(keys.score_part_name(_BY_ACC))  # logged if a reward function returns `acc`


def _check_same_correctness(runs: ComparedRuns) -> Condition:
    """Checks that both sides count the same responses as correct, whatever rewards they train on."""
    with_acc = runs.curves(ACC_METRIC) if ACC_METRIC in runs.histories.runs.logged else {}
    provenances = read_provenance(runs.histories.runs)
    of, against = (
        sorted({_resolve_correct_by(provenances[run].settings, run in with_acc) for run in side if run in provenances})
        for side in runs.sides
    )
    if not of or not against:
        return Condition(SAME_MEASURE)
    setting = (
        f"{_CORRECT_BY} ({runs.format_by_side(of, against)})"
        if of != against
        else runs.describe_setting_mismatch(
            lambda name: any(name.startswith(_list_correctness_prefixes(correct_by)) for correct_by in of)
        )
    )
    if setting:
        reason = f"the runs count other responses as correct, because of {setting}"
        remedy = f"train all with the same {_CORRECT_BY}=FUNCTION and {_CORRECT_FROM}"
        return make_acceptable_failure(SAME_MEASURE, reason, remedy, MEASURED_DIFFERENTLY)
    ambiguous_prefixes = [prefix for correct_by in of for prefix in _list_ambiguous_prefixes(correct_by)]
    if setting := runs.describe_setting_mismatch(
        lambda name: name != _REWARD_WEIGHTS and name.startswith(tuple(ambiguous_prefixes))
    ):
        return Condition(
            SAME_MEASURE, ConditionState.unknown, f"{setting} may change {of[0]}, which decides what is correct"
        )
    return Condition(SAME_MEASURE)


def _resolve_correct_by(settings: Mapping[str, str], logs_acc: bool) -> str:
    """The value of `task.correct_by` that a run has in effect."""
    if settings.get(_REWARD, NOT_SET) == NOT_SET:
        return keys.BY_TASK
    configured = settings.get(_CORRECT_BY, NOT_SET)
    if configured != NOT_SET:
        return configured
    return _BY_ACC if logs_acc else _BY_SCORE


def _list_correctness_prefixes(correct_by: str) -> tuple[str, ...]:
    """The prefixes of the settings that change which responses are correct."""
    return {keys.BY_TASK: (), _BY_SCORE: (_CORRECT_FROM, _REWARD, _WITH_PROMPT)}.get(correct_by, (_CORRECT_FROM,))


def _list_ambiguous_prefixes(correct_by: str) -> tuple[str, ...]:
    """The prefixes of settings that may belong to the deciding reward function, or only to another one."""
    if correct_by in (keys.BY_TASK, _BY_SCORE):
        return ()
    return (_REWARD_PARAMS, _WITH_PROMPT) if ":" in correct_by else (_REWARD_PARAMS, _WITH_PROMPT, _REWARD)


def _is_low_percentage(value: float, peers: Sequence[float]) -> bool:
    """Whether a value below 1 is that of a collapsed run. peers: the percentages of the other runs of its side.

    A share would be near its peers when multiplied by 100, and would have two more decimals than they have.
    """
    if not peers:
        return False
    is_near = min(peers) / _MAX_PEER_RATIO <= 100 * value <= max(peers) * _MAX_PEER_RATIO
    lacks_decimals = round(value, 1) == value and any(round(peer) != peer for peer in peers)
    return lacks_decimals or not is_near


def _read_maxima(runs: ComparedRuns, key: str) -> dict[str, float]:
    """The largest absolute value of each compared run that has this metric."""
    largest = np.fmax.reduce(np.abs(runs.histories.logged(key, whole=True).values), axis=1, initial=-1.0)
    by_run = dict(zip(runs.histories.run_ids, largest.tolist(), strict=True))
    return {run: by_run[run] for side in runs.sides for run in side if by_run[run] >= 0}


def _describe_mixed_benchmark_units(runs: ComparedRuns) -> str | None:
    """The reason, if a mean seems to add shares to percentages, so that the shares would hardly count.

    Values up to 1 are low percentages if their name says so, or if they have one decimal, as the percentages do.
    """
    if runs.has_standard_settings or not runs.endpoint.parts or runs.endpoint.unit:
        return None
    maxima = {key: values for key in runs.metrics if (values := list(_read_maxima(runs, key).values()))}
    in_percent = [key for key, values in maxima.items() if 1 < max(values) <= 100]
    percentages = [value for key in in_percent for value in maxima[key]]
    for key, values in maxima.items():
        if not in_percent or not 0 < max(values) <= 1 or is_named_in_percent(key):
            continue
        is_rounded_alike = _have_one_decimal(values) and _have_one_decimal(percentages)
        is_accuracy_like = is_accuracy_metric(key) or is_benchmark_accuracy(key)
        if not is_rounded_alike and (is_accuracy_like or max(percentages) >= _MIN_UNIT_FACTOR * max(values)):
            logged_names = {name: logged for logged, name in runs.histories.runs.declared.names.items()}
            share, percent = (
                f"{logged_names.get(name, name)} (up to {max(maxima[name]):.3g})" for name in (key, in_percent[0])
            )
            return f"{share} looks like a share, and {percent} like a percentage"
    return None


def _have_one_decimal(values: Sequence[float]) -> bool:
    return all(round(value, 1) == value for value in values) and any(round(value) != value for value in values)


def _describe_mixed_units(runs: ComparedRuns, key: str) -> str | None:
    """The reason, if some runs seem to log shares and others percentages.

    A score other than an accuracy can exceed 1, so its values must differ by `_MIN_UNIT_FACTOR`.
    """
    maxima = _read_maxima(runs, key)
    share_runs = [run for run, maximum in maxima.items() if 0 < maximum <= 1]
    percent_runs = [run for run, maximum in maxima.items() if 1 < maximum <= 100]
    if (
        not share_runs
        or not percent_runs
        or split_into_word_set(key) & {"kl", "loss", "length", "entropy", "norm", "tokens", "time", "ratio"}
    ):
        return None
    peers = {run: [maxima[other] for other in side if other in percent_runs] for side in runs.sides for run in side}
    if all(_is_low_percentage(maxima[run], peers[run]) for run in share_runs):
        return None
    factor = np.median([maxima[run] for run in percent_runs]) / np.median([maxima[run] for run in share_runs])
    splits_by_side = all(set(share_runs).isdisjoint(side) or set(percent_runs).isdisjoint(side) for side in runs.sides)
    is_accuracy_like = runs.endpoint.is_share or is_accuracy(classify_metric(key))
    if factor < (1 if splits_by_side and is_accuracy_like else _MIN_UNIT_FACTOR):
        return None
    ranges = ([f"{maxima[run]:.3g}" for run in side if run in maxima] for side in runs.sides)
    return f"some values look like shares, and others like percentages ({runs.format_by_side(*ranges)})"
