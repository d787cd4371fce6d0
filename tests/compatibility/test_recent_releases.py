"""Runs of 0.3.0 to 0.10.0: rewards, `step.state`, forks, study and baseline files, tools, evaluations, searches.

`expected/` in each sample has what its release printed. To keep the samples small, finished trials have no
checkpoint, and only GRPO with seed 0 has its policy. The sweep's run in MLflow lacks its two HTML pages.
"""

import json
import shlex
import shutil
from pathlib import Path

import numpy as np
import pytest
import yaml

from minrl import open_study
from minrl.analysis.runs.explanation import FILE, FOLDER, read_explanation
from minrl.records.directory import TrialRecord
from minrl.records.submissions import read_submissions
from minrl.records.upgrade import upgrade_replaced_key
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.trainer.trial.run import run_trial
from tests.compatibility.conftest import Stored
from tests.in_process import own_modules, run_minrl

THREE, FOUR, FIVE, SIX, SEVEN, EIGHT = "d4e887a0", "a9e210c5", "a1388d46", "d7dd3d69", "7bef72cc", "9f0d4606"
NINE, TEN = "e13dc79d", "3cba70c3"
COMPARISONS = {  # the file in expected/, and the arguments of `minrl compare`
    THREE: {
        **{
            f"{name}.compare.json": f"{name} --against grpo" for name in ("fin", "cmd", "imp", "problems", "benchmarks")
        },
        "fin.zip.compare.json": "fin.zip --against grpo",
        "rew.compare.json": "rew --against right_only",
        "gate.json": "cmd --of better --against main.json --require 'accuracy >= -0.02'",
    },
    FOUR: {
        **{f"{name}.compare.json": f"{name} --against grpo" for name in ("fin", "imp", "logs", "fin.zip")},
        "fin.state.json": "fin --of fork --against remember --metric method/calls --metric method/mean",
        "gate.json": "imp --of wide_clip --against main.json --require 'accuracy >= -0.02' --require 'loss <= 0.05'",
        "fin.gate.json": "fin --of remember --against fin_grpo.json --require 'accuracy >= -0.5'",
    },
    FIVE: {f"{name}.compare.json": f"{name} --against grpo" for name in ("fin", "fin.zip")},
    SIX: {f"{name}.compare.json": f"{name} --against grpo" for name in ("fin", "fin.zip")},
    SEVEN: {
        **{f"{name}.compare.json": f"{name} --against grpo" for name in ("fin", "fin.zip")},
        "fin.until.json": "fin --against grpo --until 2",
    },
    EIGHT: {},  # it was evaluated again: see the test of that
    NINE: {
        **{f"{name}.compare.json": f"{name} --against grpo" for name in ("fin", "fin.zip")},
        "fin.warm.json": "fin --against grpo --metric warm",
    },
    TEN: {
        **{f"{name}.compare.json": f"{name} --against grpo" for name in ("fin", "race", "imp", "outputs")},
        **{f"{name}.zip.compare.json": f"all.zip:{name} --against grpo" for name in ("fin", "race")},
        "fin.warm.json": "fin --against grpo --metric warm",
        "fin.until.json": "fin --against grpo --until 4",
        "gate.json": "outputs --of wide --against main.json --require 'accuracy >= -0.1'",
    },
}


def numbers(output: dict) -> dict:
    keys = ("difference", "interval", "n_of", "n_against")
    return {(each["of"], each["metric"]): [each[key] for key in keys] for each in output["comparisons"]}


@pytest.mark.parametrize("stored", [THREE, FOUR, FIVE, SIX, SEVEN, NINE, TEN], indirect=True)
def test_comparisons_keep_their_numbers_and_exit_codes(stored: Stored) -> None:
    for file, arguments in COMPARISONS[stored.release].items():
        done = run_minrl(["compare", *shlex.split(arguments), "--json"], stored.folder, {"HOME": str(stored.folder)})
        expected, found = json.loads((stored.folder / "expected" / file).read_text()), json.loads(done.stdout)
        assert done.returncode == expected["exit_code"], file
        luck = {(each["of"], each["metric"]): each["luck"] for each in found["comparisons"]}
        for name, (difference, interval, *counts) in numbers(expected).items():
            if luck[name] and stored.release != TEN:  # up to 0.9, the luck in the choice of best values changed only p
                half_width = np.ptp(numbers(found)[name][1]) / 2
                assert half_width > np.ptp(interval) / 2
                difference -= luck[name]
                interval = [difference - half_width, difference + half_width]
            assert numbers(found)[name] == [pytest.approx(difference), pytest.approx(interval), *counts], (file, name)


@pytest.mark.parametrize("stored", [EIGHT], indirect=True)
@pytest.mark.parametrize("source", ["fin", "fin.zip"])
def test_a_replaced_evaluation_is_the_headline_again_and_the_newer_one_has_a_name(stored: Stored, source: str) -> None:
    def read_first_metric(output: dict) -> dict:
        first = output["comparisons"][0]["metric"]
        return {of: values for (of, metric), values in numbers(output).items() if metric == first}

    for file, options in (("fin.planned.json", []), (f"{source}.compare.json", ["--metric", "reevaluated"])):
        found = read_first_metric(json.loads(stored.minrl("compare", source, "--against", "grpo", *options, "--json")))
        expected = read_first_metric(json.loads((stored.folder / "expected" / file).read_text()))
        assert found.keys() == expected.keys()
        for variant, (difference, interval, *counts) in expected.items():
            assert found[variant] == [pytest.approx(difference), pytest.approx(interval), *counts], (file, variant)


@pytest.mark.parametrize("stored", [THREE, FOUR, FIVE, SIX, SEVEN, EIGHT, NINE, TEN], indirect=True)
def test_states_and_notes(stored: Stored) -> None:
    for file in (stored.folder / "expected").glob("*.status.json"):
        found = json.loads(stored.minrl("status", file.name.removesuffix(".status.json"), "--json"))
        for old, new in zip(json.loads(file.read_text()), found, strict=True):
            is_outdated = {"other_code": True} if stored.release == FIVE else {}
            if any(key.startswith("planned_") for key in old.get("metrics", ())):
                old["metrics"] = {upgrade_replaced_key(key): value for key, value in old["metrics"].items()}
            assert {key: new[key] for key in old} == old | is_outdated, file.name
    assert stored.minrl("note", "fin") == (stored.folder / "expected" / "fin.note.txt").read_text()


@pytest.mark.parametrize("stored", [FOUR], indirect=True)
def test_an_explanation_opens(stored: Stored) -> None:
    assert "remember" in str(read_explanation(stored.folder / "runs" / "fin" / FOLDER / FILE))


@pytest.fixture
def submission(stored: Stored, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Plans a sweep file in a copy of the stored folder."""
    shutil.copytree(stored.folder, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    with own_modules():
        monkeypatch.syspath_prepend(tmp_path)
        yield lambda name: plan_sweep(Submission(load_spec(tmp_path / f"{name}.yaml"), tmp_path / "runs"))


@pytest.mark.parametrize(
    ("stored", "sweep"),
    [(THREE, "rew"), (THREE, "cmd"), (TEN, "race"), *((release, "fin") for release in COMPARISONS)],
    indirect=["stored"],
)
def test_finished_sweeps_are_found_done(submission, sweep: str) -> None:
    submitted = submission(sweep)
    assert {row.state for row in submitted.needed_rows} == {TrialState.done}


@pytest.mark.parametrize(
    ("stored", "step"),
    [(THREE, 11), (FOUR, 10), (SIX, 8), (SEVEN, 8), (EIGHT, 8), (NINE, 10), (TEN, 2)],
    indirect=["stored"],
)
def test_an_interrupted_trial_resumes_with_its_state(submission, stored: Stored, step: int) -> None:
    submitted = submission("intr")
    [trial] = [each for each in submitted.trials if (submitted.sweep_dir / each.directory / "checkpoints").is_dir()]
    record = TrialRecord(submitted.sweep_dir / trial.directory)
    steps = run_trial(trial.config, trial.identity, record.path, submitted.bases_dir, None, base=trial.base)
    assert next(steps).step == step + 1
    steps.close()
    if stored.release == FOUR:
        assert record.metric_lines()[-1].metrics["method/calls"] == step + 1


@pytest.mark.parametrize("stored", [FIVE, SIX, SEVEN, EIGHT, NINE], indirect=True)
def test_multi_turn_trials_with_earlier_rules_are_reported(stored: Stored) -> None:
    assert ("upgrading.md" in stored.minrl("status", "fin")) == (stored.release == FIVE)


@pytest.mark.parametrize("stored", [SEVEN], indirect=True)
def test_a_changed_sweep_keeps_its_history(stored: Stored) -> None:
    second, first = read_submissions(stored.folder / "runs" / "fin")
    assert (first.changes, second.changes) == ("add 6", "continue 4, retire 2")
    assert first.plan["id"] == second.plan["id"]


@pytest.mark.parametrize("stored", [SEVEN], indirect=True)
def test_retired_trials_come_back(submission) -> None:
    sweep = yaml.safe_load(Path("fin.yaml").read_text())
    sweep["variants"]["dropped"] = ["algorithm=raft", "trainer.steps=2"]
    Path("fin.yaml").write_text(yaml.safe_dump(sweep))
    submitted = submission("fin")
    assert [row.state for row in submitted.rows] == [TrialState.done] * 6


@pytest.mark.parametrize("stored", [EIGHT], indirect=True)
@pytest.mark.parametrize("source", ["fin", "fin.zip"])
def test_only_the_edit_that_was_not_accepted_is_named(stored: Stored, source: str) -> None:
    """The variants ran with different versions of both files."""
    printed = stored.minrl("compare", source, "--against", "grpo")
    assert "reminder.txt" in printed
    assert "counter.py" not in printed


@pytest.mark.parametrize("stored", [EIGHT], indirect=True)
def test_a_sweep_keeps_the_trials_of_its_retraining(submission) -> None:
    submitted = submission("fin")
    third, second, first = read_submissions(submitted.sweep_dir)
    assert second.changes == "keep 4, accept counter.py"
    assert {trial.directory for trial in submitted.trials} == set(third.trials) != set(first.trials)


@pytest.mark.parametrize("stored", [NINE], indirect=True)
@pytest.mark.parametrize("source", ["fin", "fin.zip"])
def test_earlier_looks_and_best_values_are_kept(stored: Stored, source: str) -> None:
    printed = " ".join(stored.minrl("compare", source, "--against", "grpo").split())
    assert "seeds were added after a verdict on 3 seeds" in printed
    assert "1 for by_turn" in printed


@pytest.mark.parametrize("stored", [NINE], indirect=True)
@pytest.mark.parametrize("source", ["runs/fin", "fin.zip"])
def test_training_responses_open(stored: Stored, source: str) -> None:
    study = open_study(stored.folder / source, stored.folder / "runs")
    responses = study.samples("grpo", seeds=[0], training=True, step="all")
    assert responses.groupby("step").size().to_dict() == dict.fromkeys((1, 2, 3, 4), 4 * 4)


@pytest.mark.parametrize("stored", [TEN], indirect=True)
@pytest.mark.parametrize("source", ["race", "all.zip:race"])
def test_a_search_keeps_its_dropped_and_removed_values(stored: Stored, source: str) -> None:
    printed = " ".join(stored.minrl("compare", source, "--against", "grpo").split())
    assert "GRPO, lr=4 after 3 seeds: 0.7 points behind lr=2" in printed
    assert "the luck in this choice is subtracted: lr=1, lr=16 for My method" in printed


@pytest.mark.parametrize("stored", [TEN], indirect=True)
@pytest.mark.parametrize(
    ("source", "names"),
    [
        ("fin", ["Rejection sampling", "Warm sampling"]),
        ("all.zip:fin", ["Rejection sampling", "Warm sampling"]),
        ("imp", ["Wide clip"]),
        ("outputs", ["Wide clip"]),
    ],
)
def test_display_names_are_kept(stored: Stored, source: str, names: list[str]) -> None:
    printed = stored.minrl("compare", source, "--against", "grpo")
    assert [name for name in names if name not in printed] == []


@pytest.mark.parametrize("stored", [TEN], indirect=True)
@pytest.mark.parametrize("source", ["runs/fin", "all.zip:fin"])
def test_token_weights_and_the_responses_of_a_benchmark_open(stored: Stored, source: str) -> None:
    study = open_study(stored.folder / source, stored.folder / "runs")
    trained = study.samples("grpo", seeds=[0], training=True, step="all")
    assert list(trained["token_weights"].map(len)) == list(trained["tokens"])
    assert np.concatenate(list(trained["token_weights"])).any()
    responses = study.samples("grpo", seeds=[0], benchmark="warm")
    assert set(responses["weights"]) == {"averaged", "base"}
