"""The base model gets the final evaluation once, and every view shows it as "before"."""

import shutil
from dataclasses import replace
from importlib.util import find_spec
from io import StringIO

import pytest
from rich.console import Console

from minrl.analysis.figures import METRIC_KEYS
from minrl.analysis.publication.tables.final import add_model_and_task_columns, render_final_scores_markdown
from minrl.analysis.publication.tables.final_scores import compute_final_scores
from minrl.analysis.runs import ALL_KEYS
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.load import load_trials
from minrl.config.base_evaluation import NO_BASE_EVALUATION
from minrl.config.compose import compose
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.cached_folders import BASE_RESPONSES_DIR, ensure_cached_folder
from minrl.records.checksums import write_checksums
from minrl.records.directory import MetricLine, TrialIdentity, TrialRecord
from minrl.records.reevaluation import read_final_eval_settings, read_final_metrics, write_final_metrics
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress.sweep_result import build_sweep_summary_table
from minrl.trainer.custom_code.trial_hashes import module_source_hash
from minrl.trainer.recording.trial_ids import compute_trial_id, task_hash
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial
from tests.in_process import own_modules
from tests.trainer.trial.evaluated_again import evaluate_again

SETTINGS = ("evaluation.final_k=8", "evaluation.final_problems=10", "trainer.steps=2", "optim.lr=0.01")
LORA = ("model.lora_rank=4", "evaluation.average_power=1")
SHARDED = ("engine=deepspeed", "engine.ranks=2", "engine.zero_stage=3")
SLOW = [
    pytest.mark.deepspeed,
    pytest.mark.long,
    pytest.mark.release,
    pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed"),
]
ACCURACY = "base_final/all/average_at_8"


@pytest.fixture
def train(tmp_path, tiny_config, bases_dir):
    """Runs a trial in `tmp_path`, where nothing was evaluated yet."""
    base = ensure_base_model(tiny_config(), bases_dir)
    shutil.copytree(base, tmp_path / ".bases" / base.name)

    def run(name, *overrides, resumes=False):
        config = tiny_config(*SETTINGS, *overrides)
        path = tmp_path / "sweep" / name
        trial = (
            config,
            TrialIdentity("sweep", name, config.seed, compute_trial_id(config)),
            path,
            tmp_path / ".bases",
            None,
        )
        if resumes:
            statuses = run_trial(*trial)
            next(status for status in statuses if status.step == 1)
            statuses.close()
        *_, status = run_trial(*trial)
        assert status.state == "done"
        return TrialRecord(path)

    return run


def base_metrics(record):
    return {key: value for key, value in read_final_metrics(record).items() if key.startswith("base_final/")}


def shared_files(runs_dir):
    return {
        file: file.stat().st_mtime_ns
        for file in (runs_dir / ".bases" / BASE_RESPONSES_DIR).glob("final-*/metrics.json")
    }


def test_trials_share_the_base_evaluation_unless_its_settings_differ(train, tmp_path):
    first = train("a")
    written = shared_files(tmp_path)
    assert base_metrics(train("b", "seed=1", "algorithm=raft", "rollout.n=2")) == base_metrics(first)
    assert shared_files(tmp_path) == written
    assert len(written) == 2, "the sampled and the greedy responses"
    for file in written:
        file.write_text("{")
    assert base_metrics(train("c", "seed=2", resumes=True)) == base_metrics(first)
    assert base_metrics(train("d", "evaluation.temperature=2")) != base_metrics(first)
    assert len(shared_files(tmp_path)) == 3, "the greedy responses do not depend on the temperature"


@pytest.mark.parametrize(
    "overrides", [(), LORA, pytest.param(SHARDED, marks=SLOW), pytest.param((*SHARDED, *LORA), marks=SLOW)]
)
def test_base_evaluation_equals_evaluating_the_saved_base_model(overrides, train, tmp_path, caplog):
    record = train("a", *overrides)
    in_trial = base_metrics(record)
    assert in_trial[ACCURACY] != read_final_metrics(record)["final/all/average_at_8"]
    shutil.rmtree(tmp_path / ".bases" / BASE_RESPONSES_DIR)
    assert base_metrics(evaluate_again(record, tmp_path / ".bases")) == in_trial
    assert "base model is missing" not in caplog.text

    shutil.rmtree(tmp_path / ".bases")
    assert not base_metrics(evaluate_again(record, tmp_path / ".bases", "evaluation.final_problems=5"))
    assert "base model is missing" in caplog.text


def test_a_reward_gets_its_row_of_the_data_file_in_a_reevaluation(tmp_path, tiny_config, bases_dir):
    data, reward = tmp_path / "rows.csv", tmp_path / "grade.py"
    data.write_text("question,answer\n" + "".join(f"{number}+0=,{number}\n" for number in range(10, 70)))
    reward.write_text("def grade(completions, answer, **_):\n    return [int(each) % 2 for each in answer]\n")
    settings = [f"model.path={ensure_base_model(tiny_config(), bases_dir)}", "rollout.prompts_per_step=4", *SETTINGS]
    config = compose([*settings, f"task.params.train={data}", "task.params.chat=false", f"task.reward={reward}:grade"])
    record = TrialRecord(tmp_path / "sweep" / "a")
    with own_modules():
        list(run_trial(config, TrialIdentity("sweep", "a", 0, "0" * 16), record.path, tmp_path / ".bases", None))
        in_trial = base_metrics(record)[ACCURACY]
        again = evaluate_again(record, tmp_path / ".bases", "evaluation.final_k=3")
    assert 0 < base_metrics(again)["base_final/all/average_at_3"] == in_trial < 1


def test_other_grading_code_is_another_measurement(tiny_config, tmp_path):
    hashes = set()
    for reward in (0.0, 1.0):
        (tmp_path / "grade.py").write_text(f"def grade(completions, **_):\n    return [{reward}] * len(completions)\n")
        module_source_hash.cache_clear()  # a process reads each module once
        hashes |= {task_hash(tiny_config(f"task.reward={tmp_path}/grade.py:grade", f"seed={seed}")) for seed in (0, 1)}
    assert len(hashes) == 2


def test_the_result_of_a_faster_machine_without_the_lock_stays(tmp_path):
    def lose_race(folder):
        (folder / "result").write_text("slow")
        (tmp_path / "shared").mkdir()
        (tmp_path / "shared" / "result").write_text("fast")
        write_checksums(tmp_path / "shared", [tmp_path / "shared" / "result"])

    assert (ensure_cached_folder(tmp_path / "shared", "it", lose_race) / "result").read_text() == "fast"
    with pytest.raises(FileNotFoundError):
        ensure_cached_folder(tmp_path / "other", "it", lambda folder: (folder / "missing").read_text())


def summarise(record):
    metrics = read_final_metrics(record)
    row = TrialRow("a", 0, {}, record.identity().trial_id, record.path, TrialState.done, 2, 2, metrics=metrics)
    console = Console(file=StringIO(), width=300)
    console.print(build_sweep_summary_table([row], None))
    return console.file.getvalue()


def show_answer(record):
    """The dashboard's first table, from an archive of the trial."""
    archive = record.path.parent / "exported.zip"
    runs = load_trials([record.path], ALL_KEYS)
    write_archive(archive, [replace(runs, folders=dict.fromkeys(runs.runs["run_id"], record.path))])
    return build_document(DashboardSession([str(archive)], archive.parent), "summary", {})


def test_tables_show_the_base_evaluation_or_note_that_measurements_differ(train):
    record, other = train("a"), train("b", "seed=1")
    accuracy = base_metrics(record)[ACCURACY]
    runs = load_trials([record.path, other.path], METRIC_KEYS)
    row = add_model_and_task_columns(compute_final_scores(runs), runs).iloc[0]
    assert (row["method"], row["k"], row["runs"], int(row["heldout_problems"])) == ("Base", 8, 1, 10)
    assert row["mean"] == pytest.approx(accuracy)
    assert summarise(record).splitlines()[2].split()[2] == f"{accuracy:.1%}"
    assert NO_BASE_EVALUATION not in render_final_scores_markdown(runs) + summarise(record)
    page = show_answer(record)
    assert [cell["before"] for cell in page["columns"][0]["cells"].values()] == [f"{accuracy:.1%}"]
    assert NO_BASE_EVALUATION not in page["notes"]

    earlier = {key: value for key, value in read_final_metrics(record).items() if key not in base_metrics(record)}
    write_final_metrics(record, MetricLine(2, 0, earlier), read_final_eval_settings(record))
    assert NO_BASE_EVALUATION in render_final_scores_markdown(load_trials([record.path, other.path], METRIC_KEYS))
    assert NO_BASE_EVALUATION in summarise(record)
    assert NO_BASE_EVALUATION in show_answer(record)["notes"]
