"""Each kind of note reaches each view, whatever its text."""

import copy
import json
import pickle

import pytest

from minrl import import_runs, open_study
from minrl.analysis.compare.notes import NO_TEST_NOTE_KINDS, RUN_NOTE_KINDS, ComparisonNote, NoteKind
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from tests.analysis.compare.test_measured import curves

CLAIMS = """
relevant:
  score: {difference: 0.01, because: one point}
claims:
  - statement: new is better
    tests:
      - {endpoint: score, of: new, against: old, test: superiority, direction: greater}
"""
GATE = ("--of", "new", "--require", "accuracy >= 0")
# Views that do not print these notes, but state the same facts in marks, footnotes or their answer.
STATED_OTHERWISE = {
    "brief": {NoteKind.not_tested, NoteKind.cost, NoteKind.skipped_updates},
    "dashboard": {NoteKind.not_tested, NoteKind.skipped_updates},
    "gate": {NoteKind.not_tested, NoteKind.further_doubts},
    "table": {*RUN_NOTE_KINDS, *NO_TEST_NOTE_KINDS, NoteKind.edge},  # a paper has no advice to its author
    "methods": {*RUN_NOTE_KINDS, NoteKind.edge},
    "claims": {*RUN_NOTE_KINDS},
}


def all_views(minrl, tmp_path, rows):
    runs = tmp_path / "runs"
    study, session = import_runs(rows, "mine", runs), DashboardSession(["mine"], runs)
    (tmp_path / "claims.yaml").write_text(CLAIMS)

    def printed(command, *flags):
        done = minrl(command, "mine", *(("--against", "old") if command == "compare" else ()), *flags)
        assert done.returncode in (0, 3, 4), done.stderr
        return " ".join(done.stdout.split())

    def written(*flags):
        (tmp_path / "out.md").unlink(missing_ok=True)
        printed("compare", *flags, "out.md")
        return " ".join((tmp_path / "out.md").read_text().split())

    return {
        "brief": printed("compare"),
        "details": printed("compare", "--details"),
        "json": printed("compare", "--json"),
        "gate": printed("compare", *GATE),
        "summary of the gate": written(*GATE, "--summary"),
        "summary": written("--summary"),
        "table": written("--table"),
        "methods": written("--methods"),
        "claims": printed("claims", "--claims", "claims.yaml"),
        "details of claims": printed("claims", "--claims", "claims.yaml", "--details"),
        "python": repr(study.compare("new", "old")),
        "data frame": study.table("old").frame.to_csv(),
        "figure": str(study.figure("result", against="old").layout.meta["caption"]),
        "dashboard": json.dumps(build_document(session, "summary", {})),
        "two variants in the dashboard": json.dumps(
            build_document(session, "contrast", {"of": "new", "against": "old"})
        ),
    }


@pytest.mark.parametrize("label", ["", "left out"])
def test_each_kind_in_each_view(minrl, tmp_path, monkeypatch, label):
    notes = tuple(ComparisonNote(kind, ["new"], f"fact{at}x", label) for at, kind in enumerate(NoteKind))
    monkeypatch.setattr(UnitDifferences, "notes", notes)
    views = all_views(minrl, tmp_path, curves({}, seeds=3))
    missing = {name: {note.kind for note in notes if note.text not in text} for name, text in views.items()}
    assert {name: kinds for name, kinds in missing.items() if kinds} == STATED_OTHERWISE


@pytest.mark.parametrize("fact", ["ended early", "collapsed", "judge"])
def test_facts_that_views_state_in_their_own_way(minrl, tmp_path, fact):
    rows = curves({("new", 0): 40} if fact == "ended early" else {}, seeds=5)
    if fact == "collapsed":
        rows.loc[rows.eval("variant == 'new' and seed == 0 and step > 60"), "val_accuracy"] = 0.0
    if fact == "judge":
        rows["judge"] = rows["variant"].map({"old": "strict", "new": "lenient"})
    assert [name for name, text in all_views(minrl, tmp_path, rows).items() if fact not in text.lower()] == []


def test_a_note_is_its_text_and_keeps_its_data():
    [note] = open_study(curves({("new", 0): 200})).compare("new", "old").notes
    assert json.loads(json.dumps(note)) == f"{note.label}: {note.text}"
    for copied in (copy.deepcopy(note), pickle.loads(pickle.dumps(note))):
        assert (copied, copied.kind, copied.variants) == (note, NoteKind.steps, ("new", "old"))
