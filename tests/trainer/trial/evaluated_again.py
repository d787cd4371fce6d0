"""Adds a named evaluation to a finished trial."""

from minrl.records.reevaluation import read_final_metrics
from minrl.trainer.evaluation.named import NamedEvaluation
from minrl.trainer.trial.named_evaluations import evaluate_trial


def evaluate_again(record, bases_dir, *settings):
    """Returns the evaluation's folder, which reads like that of a trial."""
    evaluate_trial(record, NamedEvaluation("again", settings), record.status().step, bases_dir)
    return record.evaluation_record("again")


def read_scores(record):
    """The metrics of the final evaluation, without its time and without named evaluations."""
    sections = ("final/", "averaged/", "base_final/")
    return {key: value for key, value in read_final_metrics(record).items() if key.startswith(sections)}
