"""What `minrl ui` opens: archives, sweep files, and sweeps that MLflow lacks or that have just started."""

import io
import shutil
from pathlib import Path

import pytest
from mlflow import MlflowClient
from rich.console import Console

from minrl import open_study
from minrl.analysis.figures.style import assign_series_styles
from minrl.analysis.runs.stores.open import open_store
from minrl.api.mlflow_ui import open_in_local_store
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.run_score import ACCURACY
from minrl.dashboards.mlflow_start import choose_group_colours, render_view_script
from minrl.records.plan import read_intact_plan
from minrl.records.tracking.annotations import escape_markup
from minrl.records.tracking.contents import build_result_metrics
from minrl.records.tracking.view import SweepPage
from minrl.sweeps.running.mlflow_run import open_sweep_run
from minrl.sweeps.running.repair.syncing import sync_to_mlflow
from tests.written_sweep import write_sweep

VARIANTS = {"grpo": ["algorithm=grpo"], "raft": ["algorithm=raft"]}
QUIET = Console(file=io.StringIO())


@pytest.fixture(autouse=True)
def _skip_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("minrl.api.mlflow_ui.write_mlflow_pages", None)


def test_an_archive_is_sent_once_with_its_result_and_hides_no_sweep(store_uri: str, tmp_path: Path) -> None:
    write_sweep(tmp_path / "other", VARIANTS, seeds=3, states={("raft", 2): "failed"})
    study, archive = open_study("mine", tmp_path / "other"), str(tmp_path / "mine.zip")
    study.export(archive)
    first, second = (open_in_local_store(store_uri, archive, tmp_path, QUIET)() for _ in range(2))
    assert [run.info.run_id for run in first.trials] == [run.info.run_id for run in second.trials]
    assert sorted(run.info.status for run in first.trials) == ["FAILED", *["FINISHED"] * 5]
    scores = [run.data.metrics[keys.SCORE_PERCENT] for run in first.trials if run.info.status == "FINISHED"]
    assert sorted(scores) == pytest.approx(sorted(100 * study.runs["score"].dropna()))
    parent = MlflowClient(store_uri).get_run(first.trials[0].data.tags[keys.TAG_PARENT])
    assert parent.data.tags[keys.TAG_VERDICT] == study.table().brief.answer
    assert open_store(store_uri).list_sweeps() == []
    assert sync_to_mlflow([archive], tmp_path, store_uri, QUIET) == 0


def test_a_sweep_that_has_just_started_has_a_view_and_opens_with_its_first_trial(store_uri, tmp_path: Path) -> None:
    sweep_dir = write_sweep(tmp_path, VARIANTS, seeds=1, states={(name, 0): "planned" for name in VARIANTS})
    (tmp_path / "file.yaml").write_text("name: mine")
    find_page = open_in_local_store(store_uri, str(tmp_path / "file.yaml"), tmp_path, QUIET)
    with pytest.raises(ConfigError, match="No trial of mine"):
        find_page()
    open_sweep_run(store_uri, sweep_dir, read_intact_plan(sweep_dir))
    assert f"{keys.TAG_VIEW}mine" in MlflowClient(store_uri).get_experiment("1").tags
    write_sweep(tmp_path, VARIANTS, seeds=1, states={("raft", 0): "planned"})
    sync_to_mlflow(["mine"], tmp_path, store_uri, QUIET)
    assert (len(find_page().trials), find_page().cells) == (1, ["grpo", "raft"])


def test_a_sweep_without_a_copy_is_sent_and_its_weights_follow_its_folder(store_uri: str, tmp_path: Path) -> None:
    (write_sweep(tmp_path / "old", {"grpo": []}, seeds=1) / "grpo-0" / "policies" / "averaged").mkdir(parents=True)
    open_in_local_store(store_uri, "mine", tmp_path / "old", QUIET)
    shutil.move(tmp_path / "old", tmp_path / "new")
    (run,) = open_in_local_store(store_uri, None, tmp_path / "new", QUIET)().trials
    assert escape_markup(f"{tmp_path}/new/mine/grpo-0/policies/averaged") in run.data.tags[keys.TAG_NOTE]


def test_a_named_evaluation_is_a_result_of_its_own() -> None:
    logged = {"evaluations/svamp/final/all/average_at_4": 0.125, "evaluations/svamp/averaged/all/average_at_4": 0.25}
    results = build_result_metrics(ACCURACY, 0.5, logged)
    assert results == {"held-out accuracy": 50, "held-out accuracy/svamp": 25}
    assert all(map(keys.is_page_metric, results))


@pytest.mark.parametrize("axis", [[""], [", n=4", ", n=8", ", n=16"]])
def test_groups_have_different_colours_which_begin_with_those_of_the_figures(axis: list[str]) -> None:
    cells = [f"variant_{number}{value}" for number in range(12 // len(axis)) for value in axis]
    colours, styles = choose_group_colours(cells), assign_series_styles(cells)
    assert len(set(colours.values())) == 12
    assert colours[cells[0]] == styles[cells[0]].colour


def test_each_colour_is_visible_in_dark_mode() -> None:
    """A contrast of 3 to MLflow's dark background, as WCAG asks of graphics."""

    def compute_luminance(colour: str) -> float:
        channels = [value / 255 for value in bytes.fromhex(colour[1:])]
        linear = [value / 12.92 if value <= 0.04045 else ((value + 0.055) / 1.055) ** 2.4 for value in channels]
        return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]

    for colour in choose_group_colours([f"variant_{number}" for number in range(12)]).values():
        assert (compute_luminance(colour) + 0.05) / (compute_luminance("#11171C") + 0.05) >= 3, colour


def test_a_name_stays_text_on_the_start_page() -> None:
    state = {"searchFilter": "</script>", "orderByKey": ""}
    assert render_view_script(SweepPage("", "1", cells=["</script>"], state=state)).count("</script>") == 1
