"""Finds the files that retired trials have left in the project. Later trials may read them as caches."""

from collections import defaultdict
from collections.abc import Callable, Sequence

from minrl.records.origin import Origin, Output
from minrl.records.origin_differences import AcceptedEdit, TrialOrigin, collect_written_versions
from minrl.records.possible_caches import CacheFinder, RetiredOutput, list_plain_outputs


def describe_retired_outputs(
    retired: Sequence[TrialOrigin],
    kept: Sequence[TrialOrigin],
    edits: Sequence[AcceptedEdit],
    is_needed: Callable[[str], bool],
    describe_present: Callable[[TrialOrigin], Origin],
) -> dict[str, RetiredOutput]:
    """retired: the oldest come first. is_needed: whether a file still exists, or a kept trial has had it.

    describe_present: the origin that a retired trial would get now.
    """
    creators = defaultdict(list)
    for trial in retired:
        for name, kind in trial.origin.outputs.items():
            if kind is not Output.changed:
                creators[name].append(trial)
    names = sorted(filter(is_needed, creators))
    if not names:
        return {}
    origins = [trial.origin for trial in (*retired, *kept)]
    finder, rewritten = CacheFinder([*retired, *kept], {}, edits), list_plain_outputs(origins)
    left = collect_written_versions(origins)
    writers = {creators[name][-1].trial_id: creators[name][-1] for name in names if name not in rewritten}
    current = {
        trial_id
        for trial_id, trial in writers.items()
        if not finder.list_other_inputs(trial, TrialOrigin(trial_id, describe_present(trial)))
    }
    return {
        name: RetiredOutput(
            tuple(sorted(left.get(name, ()))),
            creators[name][-1].trial_id in current and creators[name][-1].origin.outputs[name] is Output.created,
            name in rewritten,
        )
        for name in names
    }
