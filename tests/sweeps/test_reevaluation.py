"""Named evaluations are jobs of a sweep: from its file, from an edit of its overrides, and from `minrl reevaluate`."""

import json
import shutil
from dataclasses import replace

import pytest

from minrl.core import keys
from minrl.core.files import write_json
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.plan import read_plan
from minrl.records.reevaluation import read_final_metrics
from minrl.records.tracking.store import connect_to_mlflow, drop_superseded_runs, search_runs_by_tags
from minrl.sweeps.planning.ledger import read_ledger
from minrl.trainer.recording.input_hashes import input_hashes_entry
from tests.small_model import write_model
from tests.sweeps.object_store import BUCKET, object_store
from tests.trainer.trial.evaluated_again import read_scores

GRPO = {"grpo": ["algorithm=grpo"]}


def read_trained_files(runs_dir):
    names = ("metrics.jsonl", "config.yaml", "status.json", "evaluation.json", "policy/model.safetensors")
    return {file: file.read_bytes() for name in names for file in runs_dir.glob(f"small/*/{name}")}


@pytest.fixture
def run(minrl):
    def call(*arguments, code=0):
        exit_code, printed = minrl(*map(str, arguments))
        assert exit_code == code, printed
        return printed

    return call


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_an_edit_trains_nothing_and_gives_the_scores_of_a_sweep_that_began_with_it(
    run, write_spec, second_long, trained_here
):
    planned = [*second_long, "evaluation.final_k=4", "evaluation.last_weights_k=2"]
    edited = [*planned, "evaluation.temperature=0.6"]
    run("sweep", write_spec(overrides=planned, variants=GRPO))
    trained = read_trained_files(trained_here)
    printed = run("sweep", write_spec(overrides=edited, variants=GRPO))
    assert "evaluate: 1 trial" in printed
    assert "0 to run, 1 to evaluate" in printed
    assert read_trained_files(trained_here) == trained
    assert "1 done before, 0 to run" in run("sweep", write_spec(overrides=edited, variants=GRPO), "--offline")

    [row] = read_ledger(trained_here / "small")
    client = connect_to_mlflow(f"sqlite:///{trained_here / 'mlflow.db'}")
    [logged] = search_runs_by_tags(client, None, {keys.TAG_KIND: "trial"})
    key = "evaluations/temperature-0.6/averaged/all/average_at_4"
    assert logged.data.metrics[key] == row.metrics[key]

    run("sweep", write_spec(name="fresh", overrides=edited, variants=GRPO), "--offline")
    [fresh] = read_ledger(trained_here / "fresh")
    assert read_scores(TrialRecord(row.path).evaluation_record("temperature-0.6")) == read_scores(
        TrialRecord(fresh.path)
    )


@pytest.mark.long
def test_an_added_evaluation_fails_resumes_and_reaches_later_seeds(run, write_spec, trained_here, monkeypatch):
    run("sweep", write_spec(variants=GRPO), "--offline")
    trained = read_trained_files(trained_here)
    with monkeypatch.context() as patch:
        patch.setattr("minrl.trainer.trial.named_evaluations.load_saved_model", lambda *_: 1 / 0)
        run("reevaluate", "small", "--k", "512", "--offline", code=1)
        run("reevaluate", "small", "--k", "8", "--offline", code=1)  # replaces it
    [row] = read_ledger(trained_here / "small")
    assert (row.state, row.pending_evaluations, "ZeroDivisionError" in row.reason) == ("failed", ("k-8",), True)
    assert "--metric k-8" in run("reevaluate", "small", "--k", "8", "--offline")
    assert read_trained_files(trained_here) == trained
    assert "choose another --name" in run("reevaluate", "small", "--k", "4", "--name", "k-8", "--offline", code=2)

    run(
        "sweep",
        write_spec(variants=GRPO, seeds=[0, 1], evaluations={"greedy": ["evaluation.temperature=0"]}),
        "--offline",
    )
    for row in read_ledger(trained_here / "small"):
        metrics = read_final_metrics(TrialRecord(row.path))
        assert (row.state, metrics["evaluations/k-8/final/all/problems"]) == ("done", 32)
        assert {"evaluations/k-8/base_final/all/pass_at_8", "evaluations/greedy/final/all/greedy_accuracy"} <= set(
            metrics
        )
    for seeds, names in (([0, 1, 2], {"k-8": []}), ([0, 1, 2, 3], {"k-8": []}), ([0, 1, 2, 3], None)):
        run("sweep", write_spec(variants=GRPO, seeds=seeds, evaluations=names), "--offline")
    has_it = ["evaluations/k-8/final/all/problems" in row.metrics for row in read_ledger(trained_here / "small")]
    assert has_it == [False] * 4
    assert len(list(trained_here.glob("small/*/evaluations/k-8/evaluation.json"))) == 2


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_an_evaluation_is_edited_removed_and_restored(run, write_spec, second_long, trained_here):
    variants = {**GRPO, "raft": ["algorithm=raft"]}

    def submit(temperature, **changed):
        evaluations = temperature and {"warm": [f"evaluation.temperature={temperature}"]}
        settings = {"overrides": [*second_long, "evaluation.final_k=4"], "variants": GRPO, "evaluations": evaluations}
        return run("sweep", write_spec(**settings | changed))

    def read_warm_scores():
        """Those that the folder and MLflow show, which must be the same."""
        client = connect_to_mlflow(f"sqlite:///{trained_here / 'mlflow.db'}")
        [logged] = drop_superseded_runs(search_runs_by_tags(client, None, {keys.TAG_KIND: "trial"}))
        local, sent = (
            {key: value for key, value in metrics.items() if key.startswith("evaluations/")}
            for metrics in (read_ledger(trained_here / "small")[0].metrics, logged.data.metrics)
        )
        assert local == pytest.approx(sent)
        return local

    submit(0.6)
    trained, first = read_trained_files(trained_here), read_warm_scores()
    assert "evaluate: 1 trial" in submit(5)
    assert read_warm_scores() != first
    for temperature in (0.6, None, "0.60"):
        assert "to evaluate" not in submit(temperature)
        assert read_warm_scores() == (first if temperature else {})
    submit(0.6, variants=variants, seeds=[0, 1])
    assert trained.items() <= read_trained_files(trained_here).items()

    run("export", "small", "small.zip")
    store = ("--runs-dir", "empty", "--tracking-uri", f"sqlite:///{trained_here / 'mlflow.db'}")
    found = [
        json.JSONDecoder().raw_decode(run("compare", *source, "--against", "grpo", "--metric", "warm", "--json"))[0]
        for source in (["small"], ["small.zip"], ["small", *store])
    ]
    key = "evaluations/warm/averaged/all/average_at_4"
    rows = read_ledger(trained_here / "small")
    expected = sum(row.metrics[key] * (1 if row.variant == "raft" else -1) for row in rows) / 2
    assert [output["comparisons"][0]["difference"] for output in found] == [pytest.approx(expected)] * 3

    # Trials from an archive bring their evaluations, and have no weights for a further one.
    spec = trained_here.parent / "small.yaml"
    for options in (["--dry-run"], ["--offline"]):
        assert "--retrain" not in run("sweep", spec, "--runs-dir", "other", "--reuse", "small.zip", *options)
    restored = read_ledger(trained_here.parent / "other" / "small")
    assert [(row.state, row.metrics[key]) for row in restored] == [("done", row.metrics[key]) for row in rows]
    assert "has a saved model" in run("reevaluate", "small", "--runs-dir", "other", code=2)


@pytest.mark.long
def test_a_sweep_without_submissions_is_evaluated_if_its_file_gives_the_same_trials(run, write_spec, trained_here):
    run("sweep", write_spec(variants=GRPO), "--offline")
    trained, plan = read_trained_files(trained_here), read_plan(trained_here / "small")
    shutil.rmtree(trained_here / "small" / "submissions")
    write_json(trained_here / "small" / "plan.json", {key: plan[key] for key in plan.keys() - {"submission", "crc32"}})
    write_spec(variants={"grpo": ["algorithm=raft"]})
    assert "gives other trials" in run("reevaluate", "small", "--k", "4", "--offline", code=2)
    write_spec(variants=GRPO)
    run("reevaluate", "small", "--k", "4", "--offline")
    [row] = read_ledger(trained_here / "small")
    assert "evaluations/k-4/final/all/pass_at_4" in row.metrics
    assert read_trained_files(trained_here) == trained


@pytest.mark.release
@pytest.mark.long
@pytest.mark.parametrize("command", ["sweep", "work"])
def test_evaluations_run_under_ray_and_on_workers_with_object_storage(
    minrl_process, write_spec, runs_dir, tmp_path, monkeypatch, command
):
    monkeypatch.setenv("MINRL_SCRATCH", str(tmp_path / "scratch"))
    with object_store() as store:
        for name, value in store.surroundings.items():
            monkeypatch.setenv(name, value)
        for evaluations in (None, {"warm": ["evaluation.temperature=0.6"]}):
            spec = write_spec(variants=GRPO, evaluations=evaluations)
            code, output = minrl_process(command, str(spec), "--offline", "--storage", BUCKET)
            assert code == 0, output
        assert any(name.endswith("/evaluations/warm/evaluation.json") for name in store.names())
    assert [row.state for row in read_ledger(runs_dir / "small")] == ["done"]


def write_questions(file, numbers):
    file.write_text("".join(json.dumps({"question": f"What is {n}+1?", "answer": str(n + 1)}) + "\n" for n in numbers))
    return file


@pytest.fixture
def plan(run, write_spec, second_long, recorded_here, tmp_path, monkeypatch):
    """Plans an edit of a finished sweep on data files. Its variant `more` has further training questions."""
    monkeypatch.chdir(tmp_path)
    files = {"train": range(20), "more": range(30), "first": range(100, 104), "second": [3, 25, 200, 201], "seen": [1]}
    for name, numbers in files.items():
        write_questions(tmp_path / f"{name}.jsonl", numbers)

    common = [
        f"model.path={write_model(tmp_path / 'model')}",
        *("task=math", "task.clean=false", "task.params.chat=false", "task.params.instruction=''"),
        *("trainer.steps=2", "rollout.prompts_per_step=4", "rollout.max_response_length=4", "evaluation.final_k=2"),
        *("task.params.train=train.jsonl", "task.params.eval.first=first.jsonl"),
    ]
    variants = {**GRPO, "more": ["algorithm=grpo", "task.params.train=more.jsonl"]}

    def submit(*edits, options=("--dry-run",), code=0, **changed):
        spec = write_spec(overrides=[*common, *edits], variants=variants, **changed)
        return run("sweep", spec, "--offline", *options, code=code)

    submit(options=())
    for row in read_ledger(recorded_here / "small"):
        (row.path / "policy").mkdir(exist_ok=True)
        record = TrialRecord(row.path)
        record.write_environment(record.environment() | input_hashes_entry(record.config()))
    return submit


def test_training_questions_do_not_count_for_any_trial_and_the_training_stays(plan):
    printed = plan("task.params.eval.second=second.jsonl", seeds=[0, 1])
    assert "second leaves out 2 questions of the training set" in printed
    assert "the edit changes 1 row" in printed
    assert ("evaluate: 2 trials" in printed, "train again" in printed) == (True, False)
    named = plan(evaluations={"svamp": ["task.params.eval.svamp=second.jsonl"]})
    assert ("svamp leaves out 2 questions" in named, "the edit" in named) == (True, False)
    assert "all 1 of its questions" in plan(evaluations={"seen": ["task.params.eval.seen=seen.jsonl"]}, code=2)


@pytest.mark.parametrize(
    ("edits", "changed"),
    [
        (["optim.lr=0.5"], {}),
        ([], {"stop": {"val/all/average_at_4": 0.9}}),
        ([], {"options": ("--dry-run", "--retrain")}),
    ],
)
def test_if_all_train_again_the_edited_evaluation_is_the_planned_one(plan, edits, changed):
    printed = plan("evaluation.temperature=0.6", *edits, **changed)
    assert ("train again: 2 trials" in printed, "is the evaluation" in printed) == (True, False), printed


def test_missing_weights_and_data_train_nothing(plan, runs_dir, tmp_path):
    shutil.rmtree(next(runs_dir.glob("small/grpo-*/policy")))
    printed = plan("evaluation.final_k=8")
    assert "no saved model is left to evaluate k-8 for 1 trial (grpo seed 0)" in printed
    assert "0 to run, 1 to evaluate" in printed
    (tmp_path / "first.jsonl").rename(tmp_path / "moved.jsonl")
    assert "0 to run, 2 done" in plan("task.params.eval.first=moved.jsonl")
    assert "first.jsonl is gone" in plan("task.params.eval.first=second.jsonl", code=2)


def test_a_diverged_trial_is_not_reported_as_one_that_lost_its_weights(plan, runs_dir):
    record = TrialRecord(next(runs_dir.glob("small/grpo-*")))
    shutil.rmtree(record.path / "policy")
    record.write_status(replace(record.status(), state=LifecycleState.diverged))
    printed = plan("evaluation.final_k=8")
    assert ("no saved model" in printed, "1 to evaluate" in printed) == (False, True)


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ([], "no settings"),
        (["optim.lr=0.1"], "optim.lr is no setting of the evaluation"),
        (["evaluation.k=8"], "write evaluation.final_k"),
        (["task.params.nope=1"], "task.params.nope"),
        (["task.reward=os.path:basename"], "--allow-code"),
    ],
)
def test_a_mistake_in_an_evaluation_is_reported_before_anything_runs(run, write_spec, runs_dir, settings, cause):
    assert cause in run("sweep", write_spec(evaluations={"mine": settings}), "--dry-run", code=2)


@pytest.mark.usefixtures("recorded_here")
def test_what_cannot_be_evaluated_ends_in_one_line(run, write_spec):
    assert run("reevaluate", "small", code=2).startswith("error: no sweep in")
    run("sweep", write_spec(), "--offline")
    assert "--k" in run("reevaluate", "small", "--greedy", "--k", "64", code=2)
    assert "--greedy" in run("reevaluate", "small", "evaluation.temperature=0", code=2)
    assert "has a saved model" in run("reevaluate", "small", code=2)
