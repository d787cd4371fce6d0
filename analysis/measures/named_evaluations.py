"""Chooses the metrics that stand for named evaluations: in the columns of all views, and in `--metric`."""

from typing import NamedTuple

from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.runs import Runs
from minrl.analysis.runs.evaluations import list_evaluation_names, read_logged_evaluations
from minrl.core import keys, run_score
from minrl.core.errors import ConfigError
from minrl.core.values import pluralize
from minrl.records.display_names import NO_DISPLAY_NAMES, DisplayNames


class EvaluationColumn(NamedTuple):
    """The result in a named evaluation, or in one of its held-out sets.

    label: its id, as in `--metric`. endpoint: its metric.
    settings: those that differ from the trials'. left_out: the evaluation's questions that a trial has trained on.
    """

    label: str
    endpoint: str
    settings: tuple[str, ...] = ()
    left_out: int = 0
    names: DisplayNames = NO_DISPLAY_NAMES

    @property
    def name(self) -> str:
        return self.names.name_benchmark(self.label)

    @property
    def note(self) -> str:
        if not self.left_out:
            return ""
        name = self.names.name_benchmark(self.label.partition("/")[0])
        return f"{name} leaves out {pluralize(self.left_out, 'question')} of the training set, for all trials"


def list_evaluation_columns(runs: Runs) -> list[EvaluationColumn]:
    """A column for each named evaluation, or for each of its benchmarks. The planned evaluation is not among them."""
    return runs.cached(
        EvaluationColumn,
        lambda: [column for name in list_evaluation_names(runs) for column in _list_columns(runs, name)],
    )


def _list_columns(runs: Runs, name: str) -> list[EvaluationColumn]:
    logged = (by_name[name].settings for by_name in read_logged_evaluations(runs).values() if name in by_name)
    settings = next(logged, ())
    counts = runs.get_metric_arrays(keys.evaluation_key(name, keys.final_key(keys.VAL_ALL, keys.LEFT_OUT)))[2]
    sets = _list_sets(runs, name)
    has_benchmarks = len(sets) > 1 and any(setting.startswith("task.params.eval") for setting in settings)
    labels = {f"{name}/{split_set}": split_set for split_set in sets} if has_benchmarks else {name: keys.VAL_ALL}
    return [
        EvaluationColumn(label, key, settings, int(counts.max(initial=0)), runs.display_names)
        for label, split_set in labels.items()
        if (key := _find_key(runs, name, split_set, choose_runs_measure(runs).metric))
    ]


def find_evaluation_metric(word: str, runs: Runs) -> str | None:
    """The metric for ``NAME`` or ``NAME/SET``, perhaps followed by ``:greedy``, ``:pass@4`` or ``:pass@k``.

    A held-out set that the planned evaluation lacks is also found by its own name. None if `word` names no evaluation.
    Raises `ConfigError` if the evaluation lacks the metric, or if several evaluations have the set.
    """
    label, _, kind = word.partition(":")
    if (found := _find_evaluation_and_set(label, runs)) is None:
        return None
    measure = choose_runs_measure(runs)
    metrics = {
        "": measure.metric,
        "greedy": measure.greedy_metric,
        "pass@1": keys.AVERAGE_AT,
        "pass@k": run_score.PASS_AT,
    }
    if key := _find_key(runs, *found, metrics.get(kind, kind.replace("pass@", run_score.PASS_AT))):
        return key
    raise ConfigError(f"{word!r} not found: write {label}, {label}:greedy or {label}:pass@k")


def _find_evaluation_and_set(label: str, runs: Runs) -> tuple[str, str] | None:
    names = list_evaluation_names(runs)
    name, _, split_set = label.partition("/")
    if name in names:
        return (name, split_set or keys.VAL_ALL) if not split_set or split_set in _list_sets(runs, name) else None
    if not names or any(key.startswith(keys.val_key(label, "")) for key in runs.all_keys):
        return None
    owners = [owner for owner in names if label in _list_sets(runs, owner)]
    if len(owners) > 1:
        raise ConfigError(f"several evaluations have {label!r}: write {' or '.join(f'{at}/{label}' for at in owners)}")
    return (owners[0], label) if owners else None


def _list_sets(runs: Runs, name: str) -> list[str]:
    prefix = keys.evaluation_key(name, "final/")
    sets = dict.fromkeys(key.removeprefix(prefix).partition("/")[0] for key in runs.logged if key.startswith(prefix))
    return [split_set for split_set in sets if split_set != keys.VAL_ALL and not split_set.startswith(keys.LEVEL)]


def _find_key(runs: Runs, name: str, split_set: str, metric: str) -> str | None:
    """The metric of the averaged weights if all evaluated runs have averaged alike, and otherwise of the last ones."""
    evaluated = runs.get_metric_arrays(keys.evaluation_key(name, keys.final_key(keys.VAL_ALL, keys.PROBLEMS)))[2]
    powers = runs.get_metric_arrays(keys.evaluation_key(name, keys.AVERAGE_POWER))[2]
    section = "averaged" if len(powers) >= len(evaluated) and len(set(powers)) == 1 else "final"
    return run_score.find_largest_k_key(runs.logged, keys.evaluation_key(name, f"{section}/{split_set}/{metric}"))
