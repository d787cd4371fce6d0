"""Notes on the evaluation that a comparison uses, if it is not the planned one, or not the best that some runs have."""

import shlex
from collections.abc import Iterator, Sequence

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.measures.end_scores import EndScoreResolver
from minrl.analysis.runs import UNTRAINED_SUFFIX


def note_evaluation(runs: ComparedRuns, endpoint: str, compared_ids: Sequence[str]) -> Iterator[ComparisonNote]:
    """endpoint: its name. compared_ids: the runs for which `EndScoreResolver` chooses an evaluation."""
    changes = {tuple(settings.items()) for settings in runs.changed_evaluation_settings.values()}
    if runs.evaluation is None and len(changes) == 1 and (changed := changes.pop()):  # otherwise the label names it
        text = shlex.join(f"{name}={value}" for name, value in changed)
        yield ComparisonNote(NoteKind.evaluation, runs.all_variants, text, "evaluated again with other settings")
    trained_ids = [run for run in compared_ids if not run.endswith(UNTRAINED_SUFFIX)]
    if runs.has_standard_settings and (
        fallback := EndScoreResolver(runs.histories).explain_fallback(endpoint, trained_ids)
    ):
        label = "compared during training" if endpoint == "score" else "compared in the last weights"
        reason, advice = fallback
        yield ComparisonNote(NoteKind.evaluation, runs.all_variants, reason, label, advice)
