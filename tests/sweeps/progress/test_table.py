"""What a dry run says of the settings in which variants differ, what is said of trials in words, and a line a trial."""

import time
from dataclasses import replace
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from minrl.analysis.compare.brief import Brief
from minrl.analysis.compare.result_table import ResultCell, ResultColumn, ResultRow
from minrl.config.compose import compose
from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress.sweep_result import build_sweep_summary_table
from minrl.sweeps.progress.table import (
    build_trial_table,
    format_progress_headline,
    format_trial_details,
    print_differing_settings,
)
from minrl.sweeps.progress.views import SweepProgress, load_progress_timing, make_progress_view

ROW = TrialRow("grpo", 0, {}, "id", Path("runs/mine/grpo"), TrialState.running, 3, 80)


def _told(by_variant: dict[str, dict[str, str]], **terminal: object) -> list[str]:
    console = Console(file=StringIO(), color_system=None, **{"width": 100, **terminal})  # type: ignore[arg-type]
    print_differing_settings(by_variant, console)
    return console.file.getvalue().splitlines()  # type: ignore[attr-defined, no-any-return]


def test_many_variants_show_only_their_unusual_settings() -> None:
    values = {"raft": {"a": "1", "b": "2"}, "grpo": {"a": "1", "b": "3"}, "rej": {"a": "1", "b": "2"}}
    assert _told(values)[1:] == ["  most have  a=1  b=2", "  raft       -", "  grpo       b=3", "  rej        -"]


def test_two_variants_both_show_all_differing_settings() -> None:
    values = {"raft": {"a": "1", "b": "2"}, "grpo": {"a": "0", "b": "3"}}
    assert _told(values)[1:] == ["  raft  a=1  b=2", "  grpo  a=0  b=3"]


def test_settings_wrap_on_a_terminal_but_not_in_a_file() -> None:
    values = {label: {"algorithm.baseline": label * 4, "algorithm.normalize": label * 4} for label in ("raft", "grpo")}
    assert len(_told(values, width=50)) == 3
    wrapped = _told(values, width=50, force_terminal=True)
    assert [line.rstrip() for line in wrapped[1:3]] == [
        "  raft  algorithm.baseline=raftraftraftraft",
        "        algorithm.normalize=raftraftraftraft",
    ]


def test_a_step_that_takes_long_is_shown_with_what_it_does() -> None:
    row = replace(ROW, phase="step 4: updating 2 of 4")
    for silent, state, at in ((2.0, "running", "step 3/80"), (30.0, row.phase, row.phase)):
        shown = replace(row, updated_at=time.time() - silent)
        assert [str(cell) for cell in build_trial_table([shown]).terminal().columns[2].cells] == [state]
        assert [line.plain for line in format_trial_details([shown])] == [f"running: grpo, seed 0: {at}"]


def test_a_headline_counts_steps() -> None:
    rows = [replace(ROW, seed=seed) for seed in (0, 1)]
    assert format_progress_headline(rows, "mine", "") == "mine: 2 running · 6 of 160 steps"
    assert (
        format_progress_headline(rows, "mine", "about 1 min left")
        == "mine: 2 running · 6 of 160 steps · about 1 min left"
    )


def test_a_trial_that_ended_early_is_shown_with_its_reason() -> None:
    rows = [
        replace(ROW, state=TrialState.failed, reason="RuntimeError: [red]no[/]"),
        replace(ROW, seed=1, state=TrialState.diverged, reason="a weight is not finite"),
        *(replace(ROW, seed=seed, state=TrialState.interrupted) for seed in range(2, 8)),
        replace(ROW, seed=8, state=TrialState.done),
    ]
    assert [line.plain for line in format_trial_details(rows)] == [
        *(f"interrupted: grpo, seed {seed}: step 3/80" for seed in range(2, 6)),
        "interrupted: 2 more",
        "diverged: grpo, seed 1: step 3/80, a weight is not finite",
        "failed: grpo, seed 0: RuntimeError: [red]no[/]\n  log: runs/mine/grpo/log.txt",
    ]


def test_the_end_of_a_sweep_shows_what_compare_says(tmp_path: Path) -> None:
    rows = [replace(ROW, variant=label, path=tmp_path, state=TrialState.done) for label in ("grpo", "raft", "lost")]
    means = {"held-out accuracy": ("25.0%", "37.5%", ""), "entropy": ("0.500", "0.250", ""), "KL": ("0.125", "", "")}
    columns = [
        ResultColumn(
            name,
            role,
            name,
            name,
            "",
            "",
            {row.label: ResultCell(mean) for row, mean in zip(rows, means[name], strict=True)},
        )
        for name, role in zip(means, ("main", "training", "training"), strict=True)
    ]
    outcome = Brief("raft is better than grpo", [ResultRow(row.label, row.label, {}) for row in rows], columns, "grpo")
    console = Console(file=StringIO(), width=80)
    console.print(build_sweep_summary_table(rows, outcome))
    _, heading, *lines = console.file.getvalue().splitlines()  # type: ignore[attr-defined]
    assert heading.split() == ["variant", "seeds", "training", "accuracy", "entropy", "KL"]
    assert [line.split() for line in lines] == [
        ["grpo", "1", "25.0%", "0.500", "0.125"],
        ["raft", "1", "37.5%", "0.250"],  # its trainer logs no KL
        ["lost", "1"],
    ]


def trial(folder: Path, accuracy: float, last: int, final: dict[str, float] | None = None, **fields) -> TrialRow:
    """Its entropy is the number of the step. final: more metrics of the last step."""
    row, record = replace(ROW, path=folder, trial_id=folder.name, step=last, metrics={}, **fields), TrialRecord(folder)
    identity = TrialIdentity("mine", row.variant, row.seed, row.trial_id)
    record.create(compose([f"trainer.steps={row.steps}"]), identity, {})
    record.append_metrics(0, {})
    for step in range(1, last + 1):
        metrics = {keys.val_key(keys.VAL_ALL, keys.average_at(4)): accuracy, keys.ROLLOUT_ENTROPY: float(step)}
        record.append_metrics(step, metrics | (final or {} if step == last else {}))
    record.write_status(TrialStatus(LifecycleState(row.state), last, row.steps, 0.0, 1.0, 1, "elsewhere"))
    return row


def test_without_a_comparison_the_summary_has_the_same_estimators(tmp_path: Path) -> None:
    """Accuracy of the final evaluation, entropy and KL over the last quarter of the steps."""
    final = {keys.final_key(keys.VAL_ALL, keys.average_at(32)): 0.25, keys.ROLLOUT_KL_K1: 1.0}
    done = trial(tmp_path / "a", 0.5, 8, final, steps=8, state=TrialState.done)
    assert closing([done]) == [["grpo", "1", "25.0%", "7.500", "1.000"]]


def closing(rows: list[TrialRow]) -> list[list[str]]:
    console = Console(file=StringIO(), width=100)
    console.print(build_sweep_summary_table(rows, None))
    return [line.split() for line in console.file.getvalue().splitlines()[2:]]  # type: ignore[attr-defined]


def test_the_summary_names_an_unfinished_trial_and_does_not_average_it(tmp_path: Path) -> None:
    done = trial(tmp_path / "a", 0.2, 8, steps=8, state=TrialState.done)
    interrupted = trial(tmp_path / "b", 0.8, 7, steps=8, seed=1, state=TrialState.interrupted)
    assert closing([done, interrupted]) == [["grpo", "1", "20.0%", "7.500", "1", "interrupted"]]


def test_a_variant_with_fewer_steps_has_its_own_late_means_in_the_summary(tmp_path: Path) -> None:
    long = trial(tmp_path / "a", 0.2, 40, steps=40, state=TrialState.done)
    short = trial(tmp_path / "b", 0.3, 20, steps=20, variant="short", state=TrialState.done)
    assert closing([long, short]) == [["grpo", "1", "20.0%", "35.500"], ["short", "1", "30.0%", "18.000"]]


def test_a_watcher_shows_the_same_time_left_as_the_driver(tmp_path: Path) -> None:
    rows = [replace(ROW, step=20, updated_at=2.0), replace(ROW, seed=1, state=TrialState.planned, step=0)]
    running = SweepProgress(lambda: rows, "mine", "a toy", at_a_time=2, since=1.0, expected=600.0)
    running.save_timing(tmp_path)
    rows[0] = replace(rows[0], step=60)
    watching = SweepProgress(lambda: rows, "mine", "a toy", **load_progress_timing(tmp_path))
    # 20 of 160 steps were taken before; 100 of the other 140 are left.
    assert watching.format_headline() == "mine: 1 planned, 1 running · 60 of 160 steps · about 7 min left"
    assert load_progress_timing(tmp_path / "another") == {}


def test_the_log_line_of_an_ended_trial_agrees_with_the_summary() -> None:
    """A step's accuracy is that of a few problems it trains on, and is called so where nothing else is known."""
    step = {keys.REWARD_ACCURACY: 0.5, keys.ROLLOUT_ENTROPY: 0.1, keys.ROLLOUT_KL_K1: 0.02}
    ended = replace(ROW, state=TrialState.done, step=80, metrics=step)
    evaluated = replace(
        ended, trial_id="other", metrics={**step, keys.final_key(keys.VAL_ALL, keys.average_at(4)): 0.25}
    )
    answers = iter([[replace(ROW), replace(ROW, trial_id="other")], [ended, evaluated]])
    console = Console(file=StringIO(), width=100)
    with make_progress_view(console, SweepProgress(lambda: next(answers), "mine", "a toy")):
        pass
    assert console.file.getvalue().splitlines() == [  # type: ignore[attr-defined]
        "grpo, seed 0: done at step 80/80, training accuracy 50.0%, last entropy 0.100, last KL 0.020",
        "grpo, seed 0: done at step 80/80, held-out accuracy 25.0%, last entropy 0.100, last KL 0.020",
    ]


@pytest.mark.parametrize("is_added_later", [False, True])
def test_the_log_line_of_a_trial_that_was_only_evaluated_has_the_new_result(is_added_later: bool) -> None:
    key = keys.final_key(keys.VAL_ALL, keys.average_at(4))
    trained = replace(ROW, state=TrialState.done, step=80, metrics={key: 0.25})
    waiting = replace(trained, state=TrialState.planned, pending_evaluations=("svamp",))
    evaluated = replace(trained, metrics={key: 0.25, keys.evaluation_key("svamp", key): 0.75})
    answers = iter([[trained if is_added_later else waiting], [waiting], [evaluated]])
    output = StringIO()
    progress = SweepProgress(lambda: next(answers), "mine", "a toy")
    with make_progress_view(Console(file=output, width=100), progress) as view:
        progress.rows(now=True)
        view.refresh()
    assert output.getvalue().splitlines() == ["grpo, seed 0: evaluated, svamp 75.0%"]


def test_trials_resumed_after_a_crash_share_one_line() -> None:
    rows = [replace(ROW, seed=seed, state=TrialState.done, crash_count=seed) for seed in range(7)]
    told = "resumed after a process had died: grpo, seed 1; grpo, seed 2, 2 times; grpo, seed 3, 3 times; "
    assert [line.plain for line in format_trial_details(rows)] == [f"{told}grpo, seed 4, 4 times and 2 more"]
    assert format_trial_details([replace(ROW, state=TrialState.done)]) == []


def test_an_error_that_trials_share_is_printed_once(tmp_path):
    reasons = ["no module x in a-seed0", "no module x in a-seed1", "out of memory"]
    rows = [
        TrialRow("a", seed, {}, str(seed), tmp_path / f"a-seed{seed}", TrialState.failed, 0, 4, reason=reason)
        for seed, reason in enumerate(reasons)
    ]
    shared, other = (line.plain for line in format_trial_details(rows))
    assert ("a seeds 0-1" in shared, "no module x" in shared, "out of memory" in other) == (True, True, True)
