"""What readers must know about a comparison, as data. Views choose notes by kind and variants, never by their text."""

from collections.abc import Iterable
from enum import StrEnum, auto
from typing import Any


class NoteKind(StrEnum):
    """What a note is about."""

    not_compared = auto()  # no pair of runs has a value
    not_tested = auto()  # a condition fails
    further_doubts = auto()  # what else a difference depends on, next to `PairedDifference.doubt`
    accepted = auto()  # a condition fails, and the user has accepted that
    left_out = auto()  # runs that are not used
    not_complete = auto()  # runs that are used, although they are not complete
    collapsed = auto()
    steps = auto()  # the steps at which the runs are compared
    evaluation = auto()  # the evaluation that is compared, if it is not the usual one
    problems = auto()  # a few problems that only some runs have
    no_interval = auto()  # why two single runs have no interval over problems
    assumed = auto()  # how minrl has read a setting whose name has several meanings
    replaced_rewards = auto()  # a reward function's scores replaced a method's own rewards
    earlier_looks = auto()  # seeds or steps were added after a verdict, and p is corrected for that
    tries = auto()  # variants were removed or edited after a result, and p is corrected for that
    guessed_verdicts = auto()  # it is unknown which scores of a reward are right answers
    other_origin = auto()  # the runs had other GPUs, the seeds had other files, or a record of these is lost
    other_data = auto()  # a variant trains on more or other data
    skipped_updates = auto()  # the variants made different numbers of updates
    fork = auto()  # a variant continues another one
    before_training = auto()  # the variants start from different models or scores
    identical = auto()  # the variants have the same runs
    cost = auto()  # one side has spent much more
    reversal = auto()  # at a value of an axis, the difference is significantly opposite to its mean
    best_values = auto()  # each variant is compared at its best value of an axis
    removed_values = auto()  # a variant was also trained at values that its sweep file no longer has
    edge = auto()  # a best value is the lowest or the highest that was tried
    uneven = auto()  # the difference varies along an axis, and may be opposite at a value


RUN_NOTE_KINDS = (NoteKind.left_out, NoteKind.not_complete, NoteKind.collapsed)  # rows of tables have marks for these
# These are about no one endpoint.
STUDY_NOTE_KINDS = (NoteKind.cost, NoteKind.best_values, NoteKind.removed_values, NoteKind.edge, NoteKind.tries)
NO_TEST_NOTE_KINDS = (NoteKind.not_compared, NoteKind.not_tested)  # these repeat `PairedDifference.untested`


class ComparisonNote(str):
    """One fact about a comparison. As text, it is ``label: text``, or else ``text``.

    variants: those that it is about. label: notes with the same one can share a line.
    A note without a label is a clause that begins with the name of a variant.
    fact, advice: the two parts of `text`. Commands and options belong into the advice, which a paper leaves out.
    """

    kind: NoteKind
    variants: tuple[str, ...]
    text: str
    label: str
    fact: str
    advice: str

    def __new__(
        cls, kind: NoteKind, variants: Iterable[str], fact: str, label: str = "", advice: str = ""
    ) -> ComparisonNote:
        text = f"{fact}; {advice}" if advice else fact
        note = super().__new__(cls, f"{label}: {text}" if label else text)
        note.kind = kind
        note.variants = tuple(variants)
        note.text = text
        note.label = label
        note.fact = fact
        note.advice = advice
        return note

    def __reduce__(self) -> tuple[Any, ...]:
        return ComparisonNote, (self.kind, self.variants, self.fact, self.label, self.advice)

    @property
    def capitalized(self) -> str:
        """For the start of a sentence. The name of a variant keeps its case."""
        if not self.label:
            return self.text
        return f"{self.label[0].upper()}{self.label[1:]}: {self.text}"


def exclude_note_kinds(notes: Iterable[ComparisonNote], *kinds: NoteKind) -> list[ComparisonNote]:
    """The notes of all other kinds, each once."""
    return [note for note in dict.fromkeys(notes) if note.kind not in kinds]
