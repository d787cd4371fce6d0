"""Gives a forecast the lengths of responses that a finished trial or a rehearsal has measured."""

import statistics
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig, is_pretrained
from minrl.core import keys
from minrl.core.errors import DamagedError
from minrl.core.files import read_json
from minrl.records.directory import TrialRecord, get_rehearsal_report
from minrl.records.reevaluation import read_all_metric_lines
from minrl.sweeps.planning.estimate.duration import iter_finished_trials
from minrl.sweeps.planning.estimate.needs import get_grid_cell_name
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.trial.forecast.scenarios import with_expected_length


def with_measured_lengths(trials: Sequence[PlannedTrial], runs_dir: Path) -> list[PlannedTrial]:
    """Sets `rollout.expected_response_length` where it is missing. A finished trial counts before a rehearsal."""
    if not any(_lacks_length(trial.config) for trial in trials):
        return list(trials)
    finished = _measure_finished_trials({_describe_responses(trial.config) for trial in trials}, runs_dir)
    rehearsed = dict(_read_rehearsal(get_rehearsal_report(runs_dir, trials[0].identity.sweep)))

    def complete(trial: PlannedTrial) -> PlannedTrial:
        config = trial.config
        name = get_grid_cell_name(trial), Path(config.model.path or "").name, config.rollout.max_response_length
        length = finished.get(_describe_responses(config)) or rehearsed.get(name)
        if not length or not _lacks_length(config):
            return trial
        return replace(trial, config=with_expected_length(config, max(1, round(length))))

    return list(map(complete, trials))


def _lacks_length(config: TrialConfig) -> bool:
    return is_pretrained(config.model) and config.rollout.expected_response_length is None


def _describe_responses(config: TrialConfig) -> str:
    """The settings on which their length depends most."""
    model = config.model
    return repr((model.path, model.chat_template_kwargs, config.task, config.rollout.max_response_length))


def _measure_finished_trials(wanted: set[str], runs_dir: Path) -> dict[str, float]:
    """The mean over the steps of one trial, from the newest sweep that has one."""
    lengths: dict[str, float] = {}
    for _, rows in iter_finished_trials(runs_dir):
        for record in (TrialRecord(row.path) for row in rows):
            with suppress(DamagedError, FileNotFoundError):  # `minrl doctor` reports this
                if (name := _describe_responses(record.config())) in wanted - lengths.keys():
                    lines = (line.metrics.get(keys.RESPONSE_LENGTH_MEAN) for line in read_all_metric_lines(record))
                    if means := list(filter(None, lines)):
                        lengths[name] = statistics.fmean(means)
    return lengths


def _read_rehearsal(report: Path) -> Iterator[tuple[tuple[str, str, int], float | None]]:
    """By variant, model and limit. A stand-in for the model says nothing about its responses."""
    if not report.exists():
        return
    for trial in read_json(report)["trials"]:
        if not trial["is_shrunk"]:
            model, limit = (
                Path(trial["settings"]["model.path"] or "").name,
                trial["settings"]["rollout.max_response_length"],
            )
            for variant in trial["variants"]:
                yield (variant, model, limit), trial["measured"].get("response_tokens")
