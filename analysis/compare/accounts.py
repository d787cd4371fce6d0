"""Records for each run of a comparison whether it is used, and why not, and puts this into words."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from minrl.analysis.compare.notes import Note, NoteKind
from minrl.analysis.measures.collapses import Collapse
from minrl.analysis.measures.statuses import Status, counted
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.runs.replicates import format_seed_ranges

NO_PARTNER, NOT_MEASURED = "without a partner", "not measured"
COLLAPSED = "collapsed"
_WITH_STEP = (Status.diverged, Status.stopped, Status.ended_early, Status.on_target)


@dataclass(frozen=True)
class Account:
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
    condition: Status
    step: int | None = None
    unused: str = ""
    gaps: bool = False
    thin: bool = False
    length: int = 0
    is_planned: bool = True
    collapse: Collapse | None = None
    reported: str = ""

    @property
    def used(self) -> bool:
        return not self.unused

    @property
    def flaw(self) -> str:
        """Why the run is not complete; "" if it is."""
        if self.condition != Status.complete:
            return self.condition
        return self.reported and f"marked as {self.reported}"

    @property
    def is_untrained(self) -> bool:
        return str(self.run_id).endswith(UNTRAINED_SUFFIX)


def is_single(accounts: Sequence[Account]) -> bool:
    """Whether each grid cell has only one run."""
    return 0 < len(accounts) == len({run.point for run in accounts})


def _has_seeds(accounts: Sequence[Account]) -> bool:
    """Whether texts name the seeds. Single runs of another trainer often have none, and need none."""
    return not is_single(accounts) or all(run.is_planned for run in accounts)


Reasons = list[tuple[Account, str]]


def _why_unused(accounts: Sequence[Account]) -> Reasons:
    variants = dict.fromkeys(run.variant for run in accounts)

    def describe_reason(run: Account) -> str:
        others = " or ".join(name for name in variants if name != run.variant)
        return f"{NO_PARTNER} in {others}" if run.unused == NO_PARTNER and others else run.unused

    unused = [run for run in accounts if run.unused]
    if not _has_seeds(accounts):  # a single run that has failed explains why the other has no partner
        unused = [run for run in unused if run.unused != NO_PARTNER] or unused
    return [(run, describe_reason(run)) for run in unused]


def _why_flawed(accounts: Sequence[Account]) -> Reasons:
    return [(run, run.flaw) for run in accounts if run.used and run.flaw]


def _why_thin(accounts: Sequence[Account]) -> Reasons:
    return [(run, "lacks steps") for run in accounts if run.used and run.thin and run.condition == Status.complete]


def _why_collapsed(accounts: Sequence[Account]) -> Reasons:
    return [(run, run.collapse.words) for run in accounts if run.collapse]


def left_out(accounts: Sequence[Account]) -> tuple[str, ...]:
    """Describes the unused runs by grid cell and reason: ``raft seeds 3-4 (diverged, last step 42)``."""
    return described(_why_unused(accounts), _has_seeds(accounts))


def carried(accounts: Sequence[Account]) -> tuple[str, ...]:
    """The runs that are used although they are not complete, written as in `left_out`."""
    return described(_why_flawed(accounts), _has_seeds(accounts))


def thin(accounts: Sequence[Account]) -> tuple[str, ...]:
    """The runs that are used although they lack many steps, written as in `left_out`."""
    return described(_why_thin(accounts), _has_seeds(accounts))


def collapsed(accounts: Sequence[Account]) -> tuple[str, ...]:
    """The runs that have collapsed, written as in `left_out`."""
    return described(_why_collapsed(accounts), _has_seeds(accounts))


def collapses_of(accounts: Iterable[Account], variant: str) -> tuple[int, int]:
    """How many runs of the variant have collapsed, and how many it has."""
    runs = [run for run in accounts if run.variant == variant and run.run_id is not None]
    return sum(run.collapse is not None for run in runs), len(runs)


def collapse_count(accounts: Iterable[Account], variant: str) -> str:
    """``1 of 5 collapsed``, or ``collapsed`` for a single run; "" if no run of the variant has."""
    num_collapsed, num_runs = collapses_of(accounts, variant)
    if not num_collapsed:
        return ""
    return COLLAPSED if num_runs == 1 else f"{num_collapsed} of {num_runs} {COLLAPSED}"


def notes(accounts: Sequence[Account]) -> tuple[Note, ...]:
    """Notes that name every run that is not used, is not complete, or has collapsed."""
    kinds = (
        (NoteKind.left_out, "left out", _why_unused(accounts)),
        (NoteKind.not_complete, "used although not complete", _why_flawed(accounts) + _why_thin(accounts)),
        (NoteKind.collapsed, COLLAPSED, _why_collapsed(accounts)),
    )
    return tuple(
        Note(kind, [runs[0].variant], _runs_text(runs, reason, _has_seeds(accounts)), label)
        for kind, label, reasons in kinds
        for runs, reason in _grouped(reasons)
    )


def mark(accounts: Sequence[Account], variant: str, partners: bool = True, stated: Collection[str] = ()) -> str:
    """``2 diverged, 1 without a partner``, for the variant's row; "" if all of its runs are complete and used.

    partners: also counts runs that are left out of this pair of variants only. The baseline's row omits them, because
    it belongs to many pairs. stated: statuses that the row already shows.
    """
    runs = [run for run in accounts if run.variant == variant and (partners or run.condition != Status.not_run)]
    complete = [run for run in runs if run.condition == Status.complete]
    reasons = [_reason_for_mark(run) for run in complete if partners or run.thin or run.flaw]
    others = (f"{reasons.count(reason)} {reason}" for reason in dict.fromkeys(reasons) if reason)
    statuses = counted(run.condition for run in runs if run.condition not in stated)
    return ", ".join(filter(None, (statuses, *others, collapse_count(runs, variant))))


def _reason_for_mark(run: Account) -> str:
    """What is special about a complete run; "" if nothing is."""
    if run.unused:
        return run.unused
    if run.flaw:
        return run.flaw
    return "with gaps" if run.thin else ""


def marks(accounts: Sequence[Account]) -> list[str]:
    """``raft: 2 diverged``, for each variant that has a `mark`."""
    variants = dict.fromkeys(run.variant for run in accounts)
    return [f"{variant}: {text}" for variant in variants if (text := mark(accounts, variant))]


def described(reasons: Iterable[tuple[Account, str]], seeds: bool = True) -> tuple[str, ...]:
    """One text for each grid cell and reason, with the seeds of its runs."""
    return tuple(_runs_text(runs, reason, seeds) for runs, reason in _grouped(reasons))


def _grouped(reasons: Iterable[tuple[Account, str]]) -> list[tuple[list[Account], str]]:
    groups: dict[tuple[str, str], list[Account]] = {}
    for account, reason in reasons:
        groups.setdefault((account.point, reason), []).append(account)
    return [(runs, reason) for (_, reason), runs in groups.items()]


def _runs_text(runs: Sequence[Account], reason: str, seeds: bool) -> str:
    name = f"{runs[0].point} {_seeds(runs)}" if seeds else runs[0].point
    return f"{name} ({reason}{_steps(reason, runs)})"


def _steps(reason: str, accounts: Sequence[Account]) -> str:
    steps = sorted({run.step for run in accounts if run.step is not None})
    if reason not in _WITH_STEP or not steps:
        return ""
    return f", last step {steps[0]}" if len(steps) == 1 else f", last steps {steps[0]} to {steps[-1]}"


def _seeds(accounts: Sequence[Account]) -> str:
    """``seeds 0-4 of base 1``. The base model is left out if it is the only one, or has the number of the seed."""
    by_base: dict[str | None, set[int]] = {}
    for run in accounts:
        by_base.setdefault(run.base, set()).add(run.seed)
    if all(run.base in (None, str(run.seed)) for run in accounts) and len(by_base) > 1:
        by_base = {None: {run.seed for run in accounts}}
    ranges = ", ".join(_of_base(base, seeds) for base, seeds in by_base.items())
    return f"seed{'s' if len(accounts) > 1 else ''} {ranges}"


def _of_base(base: str | None, seeds: Iterable[int]) -> str:
    return format_seed_ranges(seeds) + ("" if base is None else f" of base {base}")


def merged(by_endpoint: Mapping[str, Iterable[Note]]) -> list[Note]:
    """The notes of several endpoints, with one for each label. Those of only some endpoints name them."""
    endpoints_by_note: dict[Note, dict[str, None]] = {}
    for endpoint, endpoint_notes in by_endpoint.items():
        for note in endpoint_notes:
            endpoints_by_note.setdefault(note, {})[endpoint] = None
    groups: dict[tuple[NoteKind, str, str], list[Note]] = {}
    for note, endpoints in endpoints_by_note.items():
        suffix = "" if len(endpoints) == len(by_endpoint) or note.kind is NoteKind.cost else f" in {listed(endpoints)}"
        groups.setdefault((note.kind, note.label or note.text, suffix), []).append(note)
    return [_as_one(group, suffix) for (_, _, suffix), group in groups.items()]


def _as_one(group: Sequence[Note], suffix: str) -> Note:
    first = group[0]
    if first.kind is NoteKind.before_training:  # it names its own metric
        return first
    if not first.label:
        return Note(first.kind, first.variants, first.text + suffix)
    variants = dict.fromkeys(variant for note in group for variant in note.variants)
    return Note(first.kind, variants, "; ".join(note.text for note in group), first.label + suffix)


def listed(items: Iterable[object], last: str = "and") -> str:
    """Joins the items as ``a, b and c``."""
    words = list(map(str, items))
    return f" {last} ".join([", ".join(words[:-1]), words[-1]] if len(words) > 1 else words)
