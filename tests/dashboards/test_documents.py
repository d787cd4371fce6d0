"""What the page is told, of real runs: the numbers are those that a notebook has."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest

from minrl.analysis.runs import Runs
from minrl.api.opening import BUILT_IN_ARCHIVE, open_study
from minrl.api.study import Study
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.dashboards.documents import DOCUMENTS, build_document
from minrl.dashboards.documents.board import _build_board_from_runs, find_trial_alarms
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.documents.settings import _format_sweep_file, list_package_versions
from minrl.records.cached_folders import ensure_cached_folder
from minrl.records.evaluation import NamedEvaluation
from minrl.records.plan import read_plan, write_plan
from minrl.sweeps.file.spec import SweepSpec, load_spec
from minrl.sweeps.planning.evaluations import build_evaluations_entry
from minrl.sweeps.planning.plan_settings import build_plan_settings
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from minrl.sweeps.progress.imported import build_archive_trial_rows
from minrl.sweeps.running.locks import lock_sweep
from minrl.trainer.trial.display.no_signal import find_no_signal_warnings
from tests.written_sweep import write_sweep


@pytest.fixture(scope="module")
def shown() -> DashboardSession:
    """Seven variants with five seeds each."""
    return DashboardSession([f"{BUILT_IN_ARCHIVE}:paper_ablation"], Path("nowhere"))


def line_of(document: dict[str, Any], point: str, **told: Any) -> dict[str, Any]:
    (found,) = [
        line for line in document["lines"] if line["point"] == point and all(line[key] == told[key] for key in told)
    ]
    return dict(found)


def test_the_overview_has_twelve_panels_of_what_was_logged(shown: DashboardSession) -> None:
    told = build_document(shown, "overview", {})
    panels = [panel["metric"] for section in told["sections"] for panel in section["panels"]]
    logged = set(shown.get_snapshot().runs.metrics["key"].unique())
    assert len(panels) == 12
    assert told["smoothing"][keys.REWARD_ACCURACY] == 5
    assert not {keys.ACTOR_GRAD_NORM, panels[0]} & told["smoothing"].keys()  # spikes and evaluations stay as they are
    assert set(panels) | set(told["others"]) == logged
    assert (told["against"], told["running"], len(told["points"])) == ("grpo", False, 7)
    assert len({(point["colour"], point["dash"]) for point in told["points"]}) == 7


def test_curves_are_those_of_a_notebook(shown: DashboardSession) -> None:
    told = build_document(shown, "curves", {"metric": keys.REWARD_ACCURACY, "window": "5", "x": "trained_tokens"})
    table = Study(shown.get_snapshot().sources).curves(keys.REWARD_ACCURACY, x="trained_tokens", window=5)
    assert len(told["lines"]) == 7
    for line in told["lines"]:
        part = table[table["point"] == line["point"]]
        for name in ("x", "mean", "low", "high", "seeds"):
            assert line[name] == pytest.approx(part[name].tolist(), rel=1e-5)


def test_a_difference_is_the_mean_of_those_of_equal_seeds(shown: DashboardSession) -> None:
    asked = {"metric": keys.ROLLOUT_KL_K1}
    single = build_document(shown, "seeds", asked)
    found = line_of(build_document(shown, "differences", {**asked, "against": "reinforce"}), "grpo")
    pairs = [[line_of(single, point, seed=seed)["mean"][20] for point in ("grpo", "reinforce")] for seed in range(5)]
    assert found["x"][20] == line_of(single, "grpo", seed=0)["x"][20]
    assert found["mean"][20] == pytest.approx(np.mean([one - other for one, other in pairs]), rel=1e-4)
    assert found["low"][20] < found["mean"][20] < found["high"][20]
    assert set(found["seeds"]) == {5}


def test_the_board_of_an_archive_has_a_cell_a_trial(shown: DashboardSession) -> None:
    (sweep,) = build_document(shown, "board", {})["sweeps"]
    assert sweep["seeds"] == [0, 1, 2, 3, 4]
    cells = [cell for row in sweep["rows"] for cell in row["cells"]]
    assert len(cells) == 35
    assert {(cell["standing"], cell["step"], cell["steps"]) for cell in cells} == {("done", 50, 50)}
    assert all(0.3 < cell["accuracy"] < 0.5 for cell in cells)


def test_the_summary_lays_out_the_result_of_compare(shown: DashboardSession) -> None:
    told, brief = build_document(shown, "summary", {}), Study(shown.get_snapshot().sources).table("grpo").brief
    assert (told["answer"], told["mind"]) == (brief.answer, brief.caveats)
    assert [row["runs"] for row in told["rows"]] == ["5 runs done"] * 7
    assert [(column["heading"], column["cells"]["reinforce"]["text"]) for column in told["columns"]] == [
        (column.heading, column.cells["reinforce"].text) for column in brief.columns
    ]
    main, *others = told["pictures"]
    [row] = [row for row in main["rows"] if row["label"] == "reinforce"]
    assert row["cell"]["text"] == brief.main.cells["reinforce"].text
    assert f"{np.mean([dot['value'] for dot in row['dots']]):.1f}%" == row["cell"]["mean"]
    assert all(dot["text"].endswith(f": {dot['value']:.1f}%") for dot in row["dots"])
    assert len(others) == len(shown.get_snapshot().comparisons.endpoints.benchmarks)  # and no second overall result


def test_the_contrast_matches_compare(shown: DashboardSession) -> None:
    for budget in ("generated_tokens", "step"):
        told = build_document(shown, "contrast", {"of": "reinforce", "budget": budget})
        [row] = [row for row in told["rows"] if row["endpoint"] == "late entropy"]
        found = Study(shown.get_snapshot().sources).compare("reinforce", "grpo", "entropy_late", budget=budget)
        assert row["text"] == f"{found.effect:+.3f} \N{PLUS-MINUS SIGN} {found.half_width:.3f}"
    assert told["rows"][0]["unit"] == "points"
    assert "95% interval" not in told["sentence"]  # the table has it
    assert [each["key"] for each in told["settings"]] == ["algorithm.baseline", "algorithm.normalize"]


PAIR = {"grpo": ["algorithm=grpo"], "raftpp": ["algorithm=raftpp"], "raft": ["algorithm=raft"]}


def test_each_trial_is_counted_once_and_greedy_is_in_both_views(tmp_path: Path) -> None:
    write_sweep(tmp_path, PAIR, states={("raftpp", 0): "failed", ("raft", 3): "planned"})
    session = DashboardSession(["mine"], tmp_path)
    told = build_document(session, "summary", {})
    assert {row["name"]: (row["runs"], row["failed"]) for row in told["rows"]} == {
        "grpo": ("4 runs done", 0),
        "raftpp": ("3 of 4 runs done, 1 failed", 1),
        "raft": ("3 of 4 runs done, 1 missing", 0),
    }
    assert "missing" not in " ".join(told["mind"])
    [greedy] = [column["cells"]["raft"]["text"] for column in told["columns"] if column["heading"] == "greedy"]
    rows = build_document(session, "contrast", {"of": "raft"})["rows"]
    assert [row["text"] for row in rows if "greedy" in row["label"]] == [greedy]


@pytest.mark.parametrize("waits", [False, True])
def test_a_stand_in_for_the_baseline_is_named(tmp_path: Path, waits: bool) -> None:
    write_sweep(tmp_path, PAIR, seeds=1, states={("grpo", 0): "planned"} if waits else {})
    mind = build_document(DashboardSession(["mine"], tmp_path), "summary", {})["mind"]
    assert any("The baseline grpo has no run yet" in line for line in mind) == waits


@pytest.mark.parametrize("state", ["planned", "failed", "done"])
def test_the_next_step_is_that_of_the_shared_description(tmp_path: Path, state: str) -> None:
    write_sweep(tmp_path, PAIR, seeds=2, states={("raftpp", 0): state})
    shown = build_document(DashboardSession(["mine"], tmp_path), "summary", {})
    assert shown["next_step"] == open_study("mine", tmp_path).table().brief.next_step is not None


def test_the_board_explains_why_planned_trials_wait(tmp_path: Path) -> None:
    sweep = write_sweep(tmp_path, PAIR, seeds=1, states={("raftpp", 0): "planned"})

    def explain(_folder: Path | None = None) -> None:
        reasons.append(build_document(DashboardSession(["mine"], tmp_path), "board", {})["sweeps"][0]["waiting"])

    reasons = []
    explain()
    with lock_sweep(sweep):
        explain()
        ensure_cached_folder(tmp_path / ".bases" / "toy", "the base model", explain)
        explain()
    assert [reason.split()[1] for reason in reasons] == ["process", "next", "base", "next"]


def test_servers_do_not_share_versions(tmp_path: Path) -> None:
    write_sweep(tmp_path, PAIR, seeds=1)
    assert len({build_document(DashboardSession(["mine"], tmp_path), "overview", {})["version"] for _ in "ab"}) == 2


BUILT_IN_FILE = """
scale: tiny
overrides: [trainer.steps=3]
variants: {grpo: [algorithm=grpo], raft: [algorithm=raft]}
axes: {rollout.n: [2, 4]}
search: {optim.lr_scale: [1, 3]}
search_beyond: 1
stop: {rollout/entropy: < 0.01}
evaluations: {cold: [evaluation.temperature=0.5]}
"""
COMMAND_FILE = """
command: |
  echo {seed} {loss} \\
    {lr} {sizes}
evaluate: echo {results}
metrics: {jsonl: log.jsonl}
time_limit: 2 h
overrides: {sizes: [1, 2]}
variants: {a: {loss: "1.10"}, b: {loss: mine}}
search: {lr: [1e-6, 3e-6]}
"""


@pytest.mark.parametrize("text", [BUILT_IN_FILE, COMMAND_FILE])
def test_the_shown_sweep_file_plans_the_same_trials(tmp_path: Path, text: str) -> None:
    file = tmp_path / "mine.yaml"
    file.write_text(f"name: mine\nseeds: [3]{text}")
    spec = load_spec(file)
    trials = expand_to_trials(spec)
    evaluations = [NamedEvaluation(name, settings) for name, settings in spec.evaluations.items()]
    plan = build_plan(spec, trials, "") | {"settings": build_plan_settings(trials)}
    write_plan(tmp_path, plan | {"evaluations": build_evaluations_entry(evaluations)})
    file.write_text(_format_sweep_file(read_plan(tmp_path)))
    restored = load_spec(file)
    assert [trial.config for trial in expand_to_trials(restored)] == [trial.config for trial in trials]
    assert (restored.evaluations, restored.search) == (spec.evaluations, spec.search)


def test_settings_are_those_in_which_variants_differ(shown: DashboardSession) -> None:
    told = build_document(shown, "settings", {})
    rows = {row["key"]: dict(zip(told["variants"], row["values"], strict=True)) for row in told["rows"]}
    assert rows["algorithm.keep_all_wrong"]["reinforce_rej"] == "false"
    assert rows["algorithm.keep_all_wrong"]["reinforce"] == "true"
    assert len(told["shared"]) > 50


def test_packages_whose_versions_differ_come_first() -> None:
    made = [
        {"python": "3.11.7", "versions": {"torch": "2.13.0"}},
        {"python": "3.11.7", "versions": {"torch": "2.12.0", "ray": "2"}},
    ]
    assert [*list_package_versions(made)] == [
        {"name": "torch", "versions": ["2.12.0", "2.13.0"]},
        {"name": "ray", "versions": ["2", "none"]},
        {"name": "Python", "versions": ["3.11.7"]},
    ]


def test_every_document_is_json_without_nan(shown: DashboardSession) -> None:
    metric = {"metric": keys.ACTOR_PG_LOSS}
    asked = {"curves": metric, "seeds": metric, "differences": metric, "contrast": {"of": "reinforce"}}
    without = {"samples", "solved", "changes"}  # which this archive was written without
    for name in DOCUMENTS.keys() - without:
        json.dumps(build_document(shown, name, asked.get(name, {})), allow_nan=False)


@pytest.mark.parametrize(
    ("name", "asked", "told"),
    [
        ("curve", {}, "no document 'curve' .did you mean 'curves'"),
        ("curves", {"metric": "reward/acuracy"}, "did you mean 'reward/accuracy'"),
        ("curves", {"metric": "reward/accuracy", "x": "time"}, "x='time' is none of step"),
        ("curves", {"metric": "reward/accuracy", "window": "0"}, "window='0' must be a whole number from 1 on"),
        ("curves", {"of": "grpo"}, "the document curves has no parameter 'of'"),
        ("curves", {}, "the document curves needs metric"),
        ("differences", {"metric": "reward/accuracy", "against": "ppo"}, "no variant 'ppo'"),
        ("contrast", {"of": "ppo"}, "no variant 'ppo'"),
        ("contrast", {"of": "grpo"}, "grpo is compared with itself"),
        ("samples", {}, "`minrl export --samples` writes an archive that has them"),
        ("solved", {"point": "ppo"}, "there is no variant 'ppo'"),
        ("claims", {"file": "/etc/passwd"}, "no claims '/etc/passwd'"),
        ("figure", {"name": "effect"}, "did you mean 'effects'"),
    ],
)
def test_an_invalid_request_gives_a_one_line_error(
    shown: DashboardSession, name: str, asked: dict[str, str], told: str
) -> None:
    with pytest.raises(ConfigError, match=told) as refused:
        build_document(shown, name, asked)
    assert "\n" not in str(refused.value)


# --- alarms -----------------------------------------------------------------------------------------------------------


CUT_OFF = "response_length/clip_ratio"


def runs_with(**histories: list[float]) -> Runs:
    """One run, whose metrics are named with a dot for the slash."""
    rows = [
        ("r", key.replace("__", "/"), step, value)
        for key, values in histories.items()
        for step, value in enumerate(values)
    ]
    metrics = pd.DataFrame(rows, columns=["run_id", "key", "step", "value"])
    return Runs("s", pd.DataFrame({"run_id": ["r"], "trial_id": ["t"]}), metrics, (), ())


@pytest.mark.parametrize(
    ("histories", "told"),
    [
        ({"rollout__entropy": [0.3] * 40, "batch__kept_frac": [0.0, 0.5, 0.0, 0.0, 0.0]}, None),
        ({"actor__grad_norm": [1.0, float("nan")]}, "actor/grad_norm is not finite"),
        ({"rollout__entropy": [0.2] * 20 + [1.0] * 5}, "entropy jumped from 0.2 to 1 nats"),
        ({"rollout__kl_k1": [0.002 * step**2 for step in range(8)]}, None),
        ({"rollout__kl_k1": [0.002 * step**2 for step in range(25)]}, None),
        ({"rollout__kl_k1": [0.1] * 20 + [9.0] * 5}, "KL to the base jumped from 0.1 to 9 nats"),
        ({"rollout__kl_k1": [0.001] * 20 + [0.04] * 5}, None),
        ({"rollout__kl_k1": [0.1] * 20 + [0.1, 0.1, 0.1, 9.0, 9.0]}, None),
    ],
)
def test_only_lasting_anomalies_raise_an_alarm(histories: dict[str, list[float]], told: str | None) -> None:
    assert find_trial_alarms(runs_with(**histories)) == ({} if told is None else {"t": [told]})


@pytest.mark.parametrize(("key", "values"), [("batch/kept_frac", [0.5, *[0.0] * 10]), (CUT_OFF, [0.95] * 3)])
def test_alarms_include_the_warnings_of_the_commands(key: str, values: list[float]) -> None:
    [warning] = find_no_signal_warnings([{key: value} for value in values], {})
    assert find_trial_alarms(runs_with(**{key: values})) == {"t": [warning]}


def test_only_the_run_whose_responses_never_end_has_a_warning(tmp_path: Path) -> None:
    """In its last ten steps, nearly all are cut off. Other runs recover from more than 80%."""
    shown = DashboardSession([str(BUILT_IN_ARCHIVE.with_name("real_model.zip"))], tmp_path)
    [runs] = shown.get_snapshot().sources
    [row] = [row for row in build_archive_trial_rows(runs) if row.warnings]
    assert row.name == "reinforce_remove_all_wrong, seed 0"
    assert f"{row.name}: {row.warnings[0]}." in build_document(shown, "summary", {})["mind"]
    imported = replace(
        runs, runs=runs.runs.assign(trial_id=runs.runs["trial_id"].where(runs.runs["seed"] < 0)), plan=None
    )
    for each in (runs, imported):
        cells = [cell for line in _build_board_from_runs(each)["rows"] for cell in line["cells"]]
        assert sum(row.warnings[0] in cell["alarms"] for cell in cells) == 1


def test_errors_about_an_archive_omit_its_folder(shown: DashboardSession) -> None:
    """An exported page holds these words, and is sent to others."""
    with pytest.raises(ConfigError, match=f"the archive {BUILT_IN_ARCHIVE.name} holds no record") as error:
        build_document(shown, "solved", {"point": "grpo"})
    assert str(BUILT_IN_ARCHIVE.parent) not in str(error.value)


def test_a_corrupted_file_is_named_relative_to_the_runs_folder(tmp_path: Path) -> None:
    spec = SweepSpec(source="", name="small", variants={"grpo": ("algorithm=grpo",)}, seeds=(0,))
    (trial,) = planned = expand_to_trials(spec)
    write_plan(tmp_path / "small", build_plan(spec, planned, "code"))
    folder = tmp_path / "small" / trial.directory
    folder.mkdir()
    (folder / "status.json").write_text("{")
    (sweep,) = build_document(DashboardSession(["small"], tmp_path), "board", {})["sweeps"]
    reason = sweep["rows"][0]["cells"][0]["reason"]
    assert reason.startswith(f"small/{trial.directory}/status.json is damaged")


def test_a_final_value_stands_at_the_mean_cost_of_all_seeds(tmp_path: Path) -> None:
    write_sweep(tmp_path, PAIR, seeds=3)
    session, metric = DashboardSession(["mine"], tmp_path), "final/all/average_at_4"
    by_step, by_tokens = (
        line_of(build_document(session, "curves", {"metric": metric, "x": x}), "raft")
        for x in ("step", "generated_tokens")
    )
    assert by_tokens == by_step | {"x": [4 * 1001]}
    assert by_tokens["seeds"] == [3]


def test_differences_have_a_curve_at_the_best_values_if_variants_share_none(tmp_path: Path) -> None:
    own_values = {"grpo": (1, 2), "raftpp": (3, 4)}
    sweep = write_sweep(
        tmp_path, {name: PAIR[name] for name in own_values}, seeds=3, axes={"optim.lr_scale": [1, 2, 3, 4]}
    )
    plan = read_plan(sweep)
    kept = [trial for trial in plan["trials"] if trial["axes"]["optim.lr_scale"] in own_values[trial["variant"]]]
    write_plan(sweep, plan | {"trials": kept})
    session = DashboardSession(["mine"], tmp_path)
    overview = build_document(session, "overview", {})
    [line] = build_document(session, "differences", {"metric": "val/all/average_at_2"})["lines"]
    assert {point["id"] for point in overview["points"] if point["is_compared"]} == {"grpo, lr_scale=2", line["point"]}
    assert "2 for grpo" in overview["best"]
    assert "3 for raftpp" in overview["best"]
    assert (line["mean"][-1], line["seeds"][-1]) == (pytest.approx(0.1 - 0.05, abs=0.02), 3)


def test_a_caption_names_a_variants_own_learning_rate(tmp_path: Path) -> None:
    captions = []
    for rate in (1, 3):
        write_sweep(tmp_path / str(rate), PAIR | {"raftpp": ["algorithm=raftpp", f"optim.lr_scale={rate}"]}, seeds=1)
        captions.append(build_document(DashboardSession(["mine"], tmp_path / str(rate)), "overview", {})["caption"])
    assert "lr_scale" not in captions[0]
    assert "Variants differ in optim.lr_scale: 1 for grpo, raft; 3 for raftpp." in captions[1]
