"""Handles drafts: imported studies whose files could also be interpreted in another way.

minrl gives no test, verdict or text for a paper from a draft, because the interpretation may be wrong.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any

from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError
from minrl.records.imported import ImportMetadata, StoredDoubt, StoredDraft

ACCEPT_DRAFT_HINT = "add --accept-draft if the reading is right"
_MAX_QUESTIONS = 3  # questions that are shown


def _list_import_metadata(sources: Sequence[Runs]) -> list[ImportMetadata]:
    parts = (runs for source in sources for runs in source.pooled_from or (source,))
    return [runs.imported for runs in parts if runs.imported is not None]


def _list_drafts(sources: Sequence[Runs]) -> list[StoredDraft]:
    return [metadata["draft"] for metadata in _list_import_metadata(sources) if "draft" in metadata]


def _list_doubts(sources: Sequence[Runs], variants: Collection[str] | None = None) -> list[StoredDoubt]:
    doubts = [doubt for draft in _list_drafts(sources) for doubt in draft["doubts"]]
    if variants is None:
        return doubts
    return [doubt for doubt in doubts if not doubt["variants"] or set(variants) & set(doubt["variants"])]


def list_open_questions(sources: Sequence[Runs], names_metric: bool = False, of_axes: bool = True) -> list[str]:
    """The open questions of the drafts.

    names_metric: the user has named the metric. of_axes: also those about axes, for which a comparison has a condition.
    """
    names_metric = names_metric or any(source.main_metrics for source in sources)
    unanswered = []
    for doubt in _list_doubts(sources):
        if axis := doubt.get("axis"):
            is_open = of_axes and any(axis in source.runs and source.runs[axis].nunique() > 1 for source in sources)
        else:
            is_open = not (names_metric and doubt.get("is_of_headline"))
        if is_open:
            unanswered.append(doubt["question"])
    return list(dict.fromkeys(unanswered))


def list_import_choices(sources: Sequence[Runs]) -> list[dict[str, Any]]:
    """The choices that the import made automatically, each with the arguments that select an alternative, if any."""
    return [dict(choice) for metadata in _list_import_metadata(sources) for choice in metadata.get("choices", ())]


def format_draft_heading(sources: Sequence[Runs]) -> list[str]:
    """The first lines of a draft; none for other runs."""
    return [
        f"{'Also' if index else 'Draft'}: {question}"
        for index, question in enumerate(_truncate_questions(list_open_questions(sources)))
    ]


def _truncate_questions(unanswered: Sequence[str]) -> Sequence[str]:
    """Replaces the end of a long list by a count, because each file of a folder may raise a question."""
    if len(unanswered) <= _MAX_QUESTIONS + 1:
        return unanswered
    return [
        *unanswered[:_MAX_QUESTIONS],
        f"{len(unanswered) - _MAX_QUESTIONS} more questions, which `minrl describe` lists.",
    ]


def format_draft_study_files(sources: Sequence[Runs]) -> list[str]:
    """The lines of study files that state how the drafts were interpreted, for the user to edit."""
    lines = [f"  {line}" for draft in _list_drafts(sources) for line in draft["description"].splitlines()]
    return ["A description to start from:", *lines] if lines else []


def format_draft_advice(sources: Sequence[Runs]) -> str:
    commands = [draft["command"] for draft in _list_drafts(sources) if draft["command"]]
    return (
        f"save the description with `{commands[0]}` and edit it, or {ACCEPT_DRAFT_HINT}"
        if commands
        else ACCEPT_DRAFT_HINT
    )


def _blocks_results(doubt: StoredDoubt, metrics: Collection[str]) -> bool:
    """Whether the doubt blocks results on these metrics. Without metrics, the main metric is meant."""
    if not doubt.get("is_of_headline"):
        return not doubt.get("axis")
    ambiguous = set(doubt.get("ambiguous", ()))
    return bool(ambiguous & set(metrics) if metrics else ambiguous)


def require_no_open_questions(
    sources: Sequence[Runs],
    result_name: str,
    variants: Collection[str] | None = None,
    metrics: Collection[str] = (),
    needs_headline: bool = False,
) -> list[Runs]:
    """The runs without their draft status. Raises `ConfigError` about `result_name` if a question concerns `variants`.

    metrics: those that the user has named. needs_headline: `result_name` states which metric is the main result.
    """
    if needs_headline:
        unanswered = list_open_questions(sources, of_axes=False)
    else:
        unanswered = [doubt["question"] for doubt in _list_doubts(sources, variants) if _blocks_results(doubt, metrics)]
    if unanswered:
        listed = " Also: ".join(_truncate_questions(unanswered))
        raise ConfigError(
            f"{result_name} cannot rest on a draft: {listed} To settle this, {format_draft_advice(sources)}"
        )
    return [_clear_draft_status(runs) if _list_drafts([runs]) else runs for runs in sources]


def _clear_draft_status(runs: Runs) -> Runs:
    metadata = (runs.imported or ImportMetadata()).copy()
    metadata.pop("draft", None)
    return replace(runs, imported=metadata)
