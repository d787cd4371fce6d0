"""What was run in a folder, with what people wrote about it."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.plan import PLAN_FILE, write_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from minrl.sweeps.progress.history import NOTES_FILE, add_note, list_submitted_sweeps, read_notes


@pytest.fixture
def runs(tmp_path: Path) -> Path:
    """A runs folder with two sweeps, of which `second` was submitted last and says what it is for."""
    for name, comment in (("first", ""), ("second", "# Is the KL term\n# worth it? More words.\n")):
        file = tmp_path / f"{name}.yaml"
        content = {"name": name, "variants": {"grpo": ["algorithm=grpo"]}, "seeds": [0, 1]}
        file.write_text(comment + yaml.safe_dump(content))
        spec = load_spec(file)
        write_plan(tmp_path / "runs" / name, build_plan(spec, expand_to_trials(spec), "code"))
    return tmp_path / "runs"


def test_sweeps_are_listed_newest_first_with_their_description(runs: Path) -> None:
    second, first = list_submitted_sweeps(runs)
    assert (second.name, second.about, len(second.rows)) == ("second", "Is the KL term worth it?", 2)
    assert (first.name, first.about, first.notes) == ("first", "", [])


def test_adding_a_note_keeps_manual_edits(runs: Path) -> None:
    (runs / "first" / NOTES_FILE).write_text("# By hand\n\nan open line")
    add_note(runs / "first", "no\n gain ")
    by_hand, left_open, dated = read_notes(runs / "first")
    assert (by_hand, left_open) == ("# By hand", "an open line")
    assert dated[10:] == " no gain"
    add_note(runs / "first", "caf\udce9")  # a byte of an argument that is not UTF-8
    assert read_notes(runs / "first")[-1][10:] == " caf\ufffd"
    with pytest.raises(ConfigError, match="the note is empty"):
        add_note(runs / "first", " ")


def test_a_corrupted_plan_is_reported_and_keeps_its_notes(runs: Path) -> None:
    add_note(runs / "first", "kept")
    (runs / "first" / PLAN_FILE).write_text("{")
    _, first = list_submitted_sweeps(runs)
    assert first.problem is not None
    assert PLAN_FILE in first.problem
    assert first.notes[0].endswith("kept")


def test_the_commands_show_what_was_written(runs: Path, minrl: Callable[..., tuple[int, str]]) -> None:
    assert minrl("note", "second", "It was [not].")[0] == 0
    assert minrl("note", "second")[1].endswith("It was [not].\n")
    _, told = minrl("status")
    assert told.index("second") < told.index("first")
    assert "It was [not]." in told
    code, refused = minrl("note", "secnd", "x")
    assert code == 2
    assert "did you mean 'second'?" in refused


def test_the_terminal_reads_records_whole(runs: Path, minrl: Callable[..., tuple[int, str]]) -> None:
    """A glance, as the dashboard takes it every second, sees no damage but in a status."""
    spec = load_spec(runs.parent / "first.yaml")
    trial = expand_to_trials(spec)[0]
    record = TrialRecord(runs / "first" / trial.directory)
    record.create(trial.config, trial.identity, {"code_hash": RESULTS_VERSION})
    record.append_metrics(0, {})
    record.write_status(TrialStatus(LifecycleState.done, 50, 50, 1.0, 2.0, os.getpid(), "host"))
    (record.path / "config.yaml").write_text("")
    glanced = next(past for past in list_submitted_sweeps(runs, glance=True) if past.name == "first")
    assert glanced.rows[0].state is TrialState.done
    assert not glanced.rows[0].is_damaged
    printed = minrl("status", "first")[1]
    assert "1 done" in printed
    assert "config.yaml is damaged" in printed
