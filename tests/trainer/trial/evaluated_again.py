"""Adds a named evaluation to a finished trial."""

from minrl.records.evaluation import NamedEvaluation
from minrl.records.reevaluation import choose_result_folder, read_final_metrics
from minrl.trainer.evaluation.planned import plan_evaluation_of_trial
from minrl.trainer.recording.recipes import Recipe
from minrl.trainer.trial.named_evaluations import evaluate_trial


def evaluate_again(record, bases_dir, *settings):
    """Returns the evaluation's folder, which reads like that of a trial."""
    planned = plan_evaluation_of_trial(NamedEvaluation("again", settings), Recipe(record.config(), {}))
    folder = choose_result_folder(record, planned.name, planned.key)
    evaluate_trial(record, planned, bases_dir)
    return folder


def read_scores(record):
    """The metrics of the final evaluation, without its time and without named evaluations."""
    sections = ("final/", "averaged/", "base_final/")
    return {key: value for key, value in read_final_metrics(record).items() if key.startswith(sections)}
