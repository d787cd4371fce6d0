"""Comparisons mention it when variants made different numbers of updates."""

from dataclasses import replace

import pytest

from minrl import Study, open_study
from minrl.analysis.compare.notes import NoteKind
from minrl.core import keys
from tests.conftest import Minrl


@pytest.fixture(scope="module")
def asdiv() -> Study:
    return open_study("paper_asdiv.zip")


def _list_notes(study: Study, of: str, against: str) -> list[str]:
    return [note.text for note in study.compare(of, against).notes if note.kind is NoteKind.skipped_updates]


def test_the_variant_that_skipped_updates_is_named_on_either_side(asdiv: Study) -> None:
    expected = ["reinforce_rej skipped 32 of 576"]
    assert _list_notes(asdiv, "reinforce_rej", "grpo") == _list_notes(asdiv, "grpo", "reinforce_rej") == expected


def test_equal_numbers_of_updates_get_no_note(asdiv: Study) -> None:
    assert _list_notes(asdiv, "reinforce", "grpo") == []
    [runs] = asdiv._sources
    values = runs.metrics["value"].mask(runs.metrics["key"] == keys.BATCH_EMPTY_UPDATES, 1.0)
    assert _list_notes(Study([replace(runs, metrics=runs.metrics.assign(value=values))]), "reinforce_rej", "grpo") == []


def test_a_gap_of_less_than_one_update_in_a_hundred_gets_no_note(asdiv: Study) -> None:
    assert _list_notes(asdiv, "raftpp", "reinforce_remove_all_wrong") == []  # 8 and 9 of 576


def test_only_the_details_mention_skipped_updates_and_averaged_weights(minrl: Minrl) -> None:
    for options, is_shown in (((), False), (("--details",), True)):
        printed = " ".join(minrl("compare", "paper_asdiv.zip", "--against", "grpo", *options).stdout.split())
        assert ("skipped 32 of 576" in printed, "weights averaged over" in printed) == (is_shown, is_shown), printed
