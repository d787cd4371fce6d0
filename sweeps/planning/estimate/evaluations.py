"""The work of the evaluations that a sweep adds to its trials, for estimates of time and cost."""

from collections.abc import Sequence
from typing import NamedTuple

from minrl.config import TrialConfig
from minrl.config.base_evaluation import base_evaluation_settings
from minrl.config.evaluation import count_final_responses, count_greedy_responses
from minrl.records.evaluation import Evaluation, NamedEvaluation
from minrl.sweeps.planning.evaluations import use_evaluation_code
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.trial.forecast.compute_time import count_eval_problems, estimate_step_work
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from minrl.trainer.trial.preflight import count_task_heldout_problems


class EvaluationWork(NamedTuple):
    """One evaluation of one trial. evaluates_base: it is the first that needs this result of the base model."""

    config: TrialConfig
    problems: int | None
    evaluates_base: bool

    def estimate_flops(self) -> float:
        settings = self.config.evaluation
        responses = count_final_responses(settings)
        if self.evaluates_base:
            responses += (settings.final_k or 0) + count_greedy_responses(settings)
        step = estimate_step_work(self.config, read_decoder_shape(self.config.model))
        return count_eval_problems(self.config, self.problems)[1] * responses * step.sample_flops / step.responses

    def forecast_seconds(self) -> tuple[float, ...]:
        """On the GPUs of its settings: the expected time, and that of the fast and the slow scenario."""
        need = estimate_trial_resources(self.config, heldout=self.problems)
        assert need.seconds is not None
        assert need.seconds_range is not None
        scenarios = (need.seconds, *need.seconds_range)
        return tuple(times.final + (times.base if self.evaluates_base else 0.0) for times in scenarios)


def list_evaluation_work(trials: Sequence[PlannedTrial]) -> list[list[EvaluationWork]]:
    """For each trial, the work of its `evaluations`."""
    by_cell: dict[tuple[str, str], EvaluationWork] = {}
    measured_bases: set[str] = set()

    def find_work(trial: PlannedTrial, named: NamedEvaluation, evaluation: Evaluation) -> EvaluationWork:
        if (cell := (trial.identity.point, named.name)) not in by_cell:
            by_cell[cell] = _build_work(trial, named, evaluation)
        config = by_cell[cell].config
        base = repr((trial.base, config.task, base_evaluation_settings(config)))
        is_first = base not in measured_bases
        measured_bases.add(base)
        return by_cell[cell]._replace(evaluates_base=is_first)

    return [[find_work(trial, *pair) for pair in trial.sampled_evaluations] for trial in trials]


def _build_work(trial: PlannedTrial, named: NamedEvaluation, evaluation: Evaluation) -> EvaluationWork:
    config = evaluation.apply_to(trial.config)
    with use_evaluation_code(named, trial):
        count = count_task_heldout_problems(config)
    return EvaluationWork(config, count and count - len(named.left_out), evaluates_base=False)
