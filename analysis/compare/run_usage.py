"""Records for each run of a comparison whether it is used, and why not, and puts this into words.

Each estimate lists all runs that it was given, and a view shows this next to the number.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from minrl.analysis.compare.notes import STUDY_NOTE_KINDS, ComparisonNote, NoteKind
from minrl.analysis.measures.collapses import Collapse
from minrl.analysis.measures.statuses import PENDING_STATUSES, CompletionStatus, format_status_counts
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.records.display_names import NO_DISPLAY_NAMES, DisplayNames

NO_PARTNER, NOT_MEASURED = "without a partner", "not measured"
COLLAPSED = "collapsed"
_STATUSES_WITH_STEP = (
    CompletionStatus.diverged,
    CompletionStatus.stopped,
    CompletionStatus.ended_early,
    CompletionStatus.on_target,
)


@dataclass(frozen=True)
class RunUsage:
    """One run of a comparison, or a run that is missing from it (run_id is None).

    base: the base model; None if all runs have the same. step: the run's last one; None without a value.
    unused: "" if the run is used; otherwise its condition, `NO_PARTNER` or `NOT_MEASURED`.
    gaps: it lacks values that the endpoint would use. thin: it lacks so many that the notes name it.
    length: the steps of a complete run. is_planned: whether this length is a setting, as in minrl's trainer.
    collapse: how far a complete run has fallen; None unless it has collapsed.
    reported: a status such as "failed" that its files give it, although it has all steps.
    """

    run_id: str | None
    variant: str
    point: str
    base: str | None
    seed: int
    condition: CompletionStatus
    step: int | None = None
    unused: str = ""
    gaps: bool = False
    thin: bool = False
    length: int = 0
    is_planned: bool = True
    collapse: Collapse | None = None
    reported: str = ""
    names: DisplayNames = field(default=NO_DISPLAY_NAMES, compare=False)

    @property
    def used(self) -> bool:
        return not self.unused

    @property
    def flaw(self) -> str:
        """Why the run is not complete; "" if it is."""
        if self.condition != CompletionStatus.complete:
            return self.condition
        return self.reported and f"marked as {self.reported}"

    @property
    def is_untrained(self) -> bool:
        return str(self.run_id).endswith(UNTRAINED_SUFFIX)


def has_one_run_per_cell(accounts: Sequence[RunUsage]) -> bool:
    """Whether each grid cell has only one run."""
    return 0 < len(accounts) == len({run.point for run in accounts})


def drop_pending_runs(accounts: Sequence[RunUsage]) -> list[RunUsage]:
    """Leaves out unfinished trials and their waiting partners, for views that have one line on all of them."""
    seeds = {run.seed for run in accounts if run.condition in PENDING_STATUSES}
    return [
        run
        for run in accounts
        if run.condition not in PENDING_STATUSES and not (run.unused == NO_PARTNER and run.seed in seeds)
    ]


def _should_name_seeds(accounts: Sequence[RunUsage]) -> bool:
    """Whether texts name the seeds. Single runs of another trainer often have none, and need none."""
    return not has_one_run_per_cell(accounts) or all(run.is_planned for run in accounts)


RunReasons = list[tuple[RunUsage, str]]


def _list_unused_runs(accounts: Sequence[RunUsage]) -> RunReasons:
    variants = dict.fromkeys(run.variant for run in accounts)

    def describe_reason(run: RunUsage) -> str:
        others = " or ".join(run.names.name_variant(name) for name in variants if name != run.variant)
        return f"{NO_PARTNER} in {others}" if run.unused == NO_PARTNER and others else run.unused

    unused = [run for run in accounts if run.unused]
    if not _should_name_seeds(accounts):  # a single run that has failed explains why the other has no partner
        unused = [run for run in unused if run.unused != NO_PARTNER] or unused
    return [(run, describe_reason(run)) for run in unused]


def _list_incomplete_runs(accounts: Sequence[RunUsage]) -> RunReasons:
    return [(run, run.flaw) for run in accounts if run.used and run.flaw]


def _list_sparse_runs(accounts: Sequence[RunUsage]) -> RunReasons:
    return [
        (run, "lacks steps") for run in accounts if run.used and run.thin and run.condition == CompletionStatus.complete
    ]


def _list_collapsed_runs(accounts: Sequence[RunUsage]) -> RunReasons:
    return [(run, run.collapse.words) for run in accounts if run.collapse]


def describe_unused_runs(accounts: Sequence[RunUsage]) -> tuple[str, ...]:
    """Describes the unused runs by grid cell and reason: ``raft seeds 3-4 (diverged, last step 42)``."""
    return describe_runs_by_reason(_list_unused_runs(accounts), _should_name_seeds(accounts))


def describe_incomplete_runs(accounts: Sequence[RunUsage]) -> tuple[str, ...]:
    """The runs that are used although they are not complete, written as in `describe_unused_runs`."""
    return describe_runs_by_reason(_list_incomplete_runs(accounts), _should_name_seeds(accounts))


def describe_sparse_runs(accounts: Sequence[RunUsage]) -> tuple[str, ...]:
    """The runs that are used although they lack many steps, written as in `describe_unused_runs`."""
    return describe_runs_by_reason(_list_sparse_runs(accounts), _should_name_seeds(accounts))


def describe_collapsed_runs(accounts: Sequence[RunUsage]) -> tuple[str, ...]:
    """The runs that have collapsed, written as in `describe_unused_runs`."""
    return describe_runs_by_reason(_list_collapsed_runs(accounts), _should_name_seeds(accounts))


def count_collapses(accounts: Iterable[RunUsage], variant: str) -> tuple[int, int]:
    """How many runs of the variant have collapsed, and how many it has."""
    runs = [run for run in accounts if run.variant == variant and run.run_id is not None]
    return sum(run.collapse is not None for run in runs), len(runs)


def format_collapse_count(accounts: Iterable[RunUsage], variant: str) -> str:
    """``1 of 5 collapsed``, or ``collapsed`` for a single run; "" if no run of the variant has."""
    num_collapsed, num_runs = count_collapses(accounts, variant)
    if not num_collapsed:
        return ""
    return COLLAPSED if num_runs == 1 else f"{num_collapsed} of {num_runs} {COLLAPSED}"


def build_run_notes(accounts: Sequence[RunUsage]) -> tuple[ComparisonNote, ...]:
    """Notes that name every run that is not used, is not complete, or has collapsed."""
    kinds = (
        (NoteKind.left_out, "left out", _list_unused_runs(accounts)),
        (
            NoteKind.not_complete,
            "used although not complete",
            _list_incomplete_runs(accounts) + _list_sparse_runs(accounts),
        ),
        (NoteKind.collapsed, COLLAPSED, _list_collapsed_runs(accounts)),
    )
    return tuple(
        ComparisonNote(kind, [runs[0].variant], _describe_run_group(runs, reason, _should_name_seeds(accounts)), label)
        for kind, label, reasons in kinds
        for runs, reason in _group_by_cell_and_reason(reasons)
    )


def summarize_run_issues(
    accounts: Sequence[RunUsage], variant: str, partners: bool = True, stated: Collection[str] = ()
) -> str:
    """``2 diverged, 1 without a partner``, for the variant's row; "" if all of its runs are complete and used.

    partners: also counts runs that are left out of this pair of variants only. The baseline's row omits them, because
    it belongs to many pairs. stated: statuses that the row already shows.
    """
    runs = [
        run for run in accounts if run.variant == variant and (partners or run.condition != CompletionStatus.not_run)
    ]
    complete = [run for run in runs if run.condition == CompletionStatus.complete]
    reasons = [_describe_run_issue(run) for run in complete if partners or run.thin or run.flaw]
    others = (f"{reasons.count(reason)} {reason}" for reason in dict.fromkeys(reasons) if reason)
    statuses = format_status_counts(run.condition for run in runs if run.condition not in stated)
    return ", ".join(filter(None, (statuses, *others, format_collapse_count(runs, variant))))


def _describe_run_issue(run: RunUsage) -> str:
    """What is special about a complete run; "" if nothing is."""
    if run.unused:
        return run.unused
    if run.flaw:
        return run.flaw
    return "with gaps" if run.thin else ""


def summarize_issues_by_variant(accounts: Sequence[RunUsage]) -> list[str]:
    """``raft: 2 diverged``, for each variant that has a `summarize_run_issues`."""
    names = {run.variant: run.names.name_variant(run.variant) for run in accounts}
    return [f"{name}: {text}" for variant, name in names.items() if (text := summarize_run_issues(accounts, variant))]


def describe_runs_by_reason(reasons: Iterable[tuple[RunUsage, str]], seeds: bool = True) -> tuple[str, ...]:
    """One text for each grid cell and reason, with the seeds of its runs."""
    return tuple(_describe_run_group(runs, reason, seeds) for runs, reason in _group_by_cell_and_reason(reasons))


def _group_by_cell_and_reason(reasons: Iterable[tuple[RunUsage, str]]) -> list[tuple[list[RunUsage], str]]:
    groups: dict[tuple[str, str], list[RunUsage]] = {}
    for account, reason in reasons:
        groups.setdefault((account.point, reason), []).append(account)
    return [(runs, reason) for (_, reason), runs in groups.items()]


def _describe_run_group(runs: Sequence[RunUsage], reason: str, seeds: bool) -> str:
    name = runs[0].names.name_variant(runs[0].point) + (f" {_format_seeds(runs)}" if seeds else "")
    return f"{name} ({reason}{_format_last_steps(reason, runs)})"


def _format_last_steps(reason: str, accounts: Sequence[RunUsage]) -> str:
    steps = sorted({run.step for run in accounts if run.step is not None})
    if reason not in _STATUSES_WITH_STEP or not steps:
        return ""
    return f", last step {steps[0]}" if len(steps) == 1 else f", last steps {steps[0]} to {steps[-1]}"


def _format_seeds(accounts: Sequence[RunUsage]) -> str:
    """``seeds 0-4 of base 1``. The base model is left out if it is the only one, or has the number of the seed."""
    by_base: dict[str | None, set[int]] = {}
    for run in accounts:
        by_base.setdefault(run.base, set()).add(run.seed)
    if all(run.base in (None, str(run.seed)) for run in accounts) and len(by_base) > 1:
        by_base = {None: {run.seed for run in accounts}}
    ranges = ", ".join(_format_seeds_of_base(base, seeds) for base, seeds in by_base.items())
    return f"seed{'s' if len(accounts) > 1 else ''} {ranges}"


def _format_seeds_of_base(base: str | None, seeds: Iterable[int]) -> str:
    return format_seed_ranges(seeds) + ("" if base is None else f" of base {base}")


def merge_endpoint_notes(by_endpoint: Mapping[str, Iterable[ComparisonNote]]) -> list[ComparisonNote]:
    """The notes of several endpoints, with one for each label. Those of only some endpoints name them."""
    endpoints_by_note: dict[ComparisonNote, dict[str, None]] = {}
    for endpoint, endpoint_notes in by_endpoint.items():
        for note in endpoint_notes:
            endpoints_by_note.setdefault(note, {})[endpoint] = None
    groups: dict[tuple[NoteKind, str, str], list[ComparisonNote]] = {}
    for note, endpoints in endpoints_by_note.items():
        suffix = (
            ""
            if len(endpoints) == len(by_endpoint) or note.kind in STUDY_NOTE_KINDS
            else f" in {join_with_conjunction(endpoints)}"
        )
        groups.setdefault((note.kind, note.label or note.text, suffix), []).append(note)
    return [_merge_note_group(group, suffix) for (_, _, suffix), group in groups.items()]


def _merge_note_group(group: Sequence[ComparisonNote], suffix: str) -> ComparisonNote:
    first = group[0]
    if first.kind is NoteKind.before_training:  # it names its own metric
        return first
    if not first.label:
        return ComparisonNote(first.kind, first.variants, first.text + suffix)
    variants = dict.fromkeys(variant for note in group for variant in note.variants)
    return ComparisonNote(first.kind, variants, "; ".join(note.text for note in group), first.label + suffix)


def join_with_conjunction(items: Iterable[object], last: str = "and") -> str:
    """Joins the items as ``a, b and c``."""
    words = list(map(str, items))
    return f" {last} ".join([", ".join(words[:-1]), words[-1]] if len(words) > 1 else words)
