"""Describes each evaluation of a sweep for a dry run: its size, its grader, and one of its prompts."""

from collections.abc import Iterator

from minrl.core.terminal import escape_unprintable
from minrl.core.values import pluralize
from minrl.records.evaluation import Evaluation, NamedEvaluation
from minrl.sweeps.planning.evaluations import use_evaluation_code
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.data.heldout_sample import select_fixed_sample
from minrl.trainer.trial.evaluation_check import summarize_evaluation
from minrl.trainer.trial.preflight import format_example


def describe_evaluation(
    named: NamedEvaluation, evaluation: Evaluation, trial: PlannedTrial
) -> Iterator[tuple[str, str]]:
    """Headings with their texts. Raises `MissingError` if the data are not here."""
    config, sampling = evaluation.apply_to(trial.config), evaluation.sampling
    with use_evaluation_code(named, trial):
        counted = summarize_evaluation(config).list_counted(named.left_out)
    problems = select_fixed_sample(counted, evaluation.problems.count)
    decoding = f"at temperature {sampling.temperature:g}" if sampling.temperature else "greedy"
    size = (
        f"{pluralize(len(problems), 'problem')}, {pluralize(sampling.k, 'response')} each ({decoding}, up to "
        f"{sampling.max_response_length:,} tokens), graded by {evaluation.grader.describe()}"
    )
    yield f"benchmark {named.name}", escape_unprintable(size)
    template_note, text = format_example(config, problems[0])
    yield f"a prompt of {named.name}, {template_note}", text
