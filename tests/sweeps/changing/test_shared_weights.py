"""Each score names its weights, and an archive can carry them to a colleague. A model is a file with its score."""

import json
import shutil
import sys
import zipfile

import pytest

from minrl import open_study
from minrl.analysis.runs.archive_weights import _list_trial_models
from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.core import keys
from minrl.core.file_versions import read_file_versions
from minrl.records.checksums import write_checksums
from minrl.records.directory import MetricLine, TrialIdentity, TrialRecord
from minrl.records.reevaluation import choose_result_folder, write_final_metrics
from minrl.trainer.evaluation.result_files import ResultFiles
from tests.sweeps.changing.cheap_trainer import Study
from tests.sweeps.changing.test_result_files import EVALUATE, SWEEP, TRAIN

FOLDERS = {"final": "policy", "averaged": "policies/averaged"}
MODEL = "model.safetensors"
BENCHMARK = "evaluations: {x: [evaluation.temperature=0.5]}\n"


def read_score(folder):
    return float((folder / MODEL).read_text())


def measure_models(trial):
    metrics = {keys.AVERAGE_POWER: 4.0}
    for section, folder in FOLDERS.items():
        metrics |= {f"{section}/all/average_at_4": read_score(trial / folder), f"{section}/all/problems": 32}
    return metrics | {keys.final_key(keys.VAL_ALL, keys.PROBLEMS): 32}


@pytest.fixture
def study(tmp_path, monkeypatch):
    """Two variants of one seed. `study.evaluated` has the folders that a benchmark has evaluated."""

    def save_models(record, size):
        step, value = study.finished[-1][3], study.finished[-1][0]
        for index, folder in enumerate(FOLDERS.values()):
            shutil.rmtree(record.path / folder, ignore_errors=True)
            (record.path / folder).mkdir(parents=True)
            (record.path / folder / MODEL).write_text(str(step / 10 + value / 100 + index / 1000))
        write_final_metrics(record, MetricLine(step, 0, measure_models(record.path)), size.to_dict())
        write_checksums(record.path, record.permanent_files())

    def evaluate_trial(record, planned, _):
        study.evaluated.append(record.path)
        line = MetricLine(record.status().step, len(study.evaluated), measure_models(record.path))
        request = planned.describe_request() | study.read_files().to_request()
        write_final_metrics(choose_result_folder(record, planned.name, planned.key), line, request)

    (tmp_path / "project").mkdir()
    study = Study(tmp_path / "project", monkeypatch)
    study.environment["XDG_CACHE_HOME"] = str(tmp_path / "cache")
    study.seeds, study.settings["evaluation.final_k"] = [0], 4
    study.evaluate, study.evaluated, study.read_files = save_models, [], ResultFiles
    monkeypatch.setattr("minrl.trainer.trial.named_evaluations.evaluate_trial", evaluate_trial)
    monkeypatch.chdir(study.folder)
    return study


def submit(study, more="", *options, longer=False, codes=(0,)):
    study.save()
    file = study.folder / "week.yaml"
    longer_variant = "ideas:second\n  - trainer.steps=3" if longer else "ideas:second"
    file.write_text(file.read_text().replace("ideas:second", longer_variant) + more)
    return study.minrl("sweep", "week.yaml", "--offline", *options, codes=codes)


def list_models(study, runs="runs", metric=None):
    """The variant, the step and the score of each row, after checking that its folder has earned that score."""
    frame = open_study("week", study.folder / runs).view("weights", metric).frame
    assert [read_score(study.folder / folder) for folder in frame["weights"]] == frame["score"].tolist()
    return list(zip(frame["point"], frame["step"], frame["score"].round(3), strict=True))


@pytest.mark.long
def test_each_score_names_its_weights(study):
    submit(study)
    submit(study, BENCHMARK, longer=True)
    assert list_models(study) == list_models(study, metric="x") == [("b", 2, 0.221), ("a", 2, 0.211)]
    assert list_models(study, metric="end_score") == [("b", 2, 0.22), ("a", 2, 0.21)]
    best = study.rows()[1].path / "ends/step_2/policies/averaged"
    assert f"best run: {best.relative_to(study.folder)} " in study.minrl("compare", "week").replace(
        f"{study.folder}/", ""
    )
    assert "no single model has this score" in study.minrl("compare", "week", "--view", "weights", "--metric", "score")

    study.minrl("doctor", "--remove-weights", "week", "--fix")
    assert "best run" not in study.minrl("compare", "week")
    assert study.minrl("compare", "week", "--view", "weights").count("not in the runs folder") == 2
    assert "no compared trial" in study.minrl("export", "week", "w.zip", "--weights", codes=(2,))
    assert not (study.folder / "w.zip").exists()


def test_a_colleague_adds_a_benchmark_without_training(study):
    submit(study)
    submit(study, longer=True)
    assert "the weights of 2 trials" in study.minrl("export", "week", "w.zip", "--weights")
    assert "/ends/step_2/policies/averaged in w.zip" in study.minrl("compare", "w.zip")
    num_steps = len(study.steps_taken)
    submit(study, BENCHMARK, "--reuse", "w.zip", "--runs-dir", "theirs", longer=True)
    assert (len(study.steps_taken), len(study.evaluated)) == (num_steps, 3)
    assert list_models(study, "theirs", "x") == list_models(study, "theirs") == [("b", 2, 0.221), ("a", 2, 0.211)]
    assert "is damaged" not in study.minrl("doctor", "--runs-dir", "theirs", codes=(0, 1))

    study.minrl("export", "week", "bare.zip")
    printed = submit(study, BENCHMARK, "--reuse", "bare.zip", "--runs-dir", "others", longer=True)
    assert "`minrl export --weights`" in " ".join(printed.split())
    assert (len(study.steps_taken), len(study.evaluated)) == (num_steps, 3)
    assert study.minrl("compare", "bare.zip", "--view", "weights").count("not in the archive") == 2


def rewrite_archive(source, target, change):
    """change: from a member's name and content to the new ones."""
    with zipfile.ZipFile(source) as old, zipfile.ZipFile(target, "w") as new:
        for name in old.namelist():
            new.writestr(*change(name, old.read(name)))


@pytest.mark.long
def test_corrupted_weights_neither_leave_nor_arrive(study):
    submit(study)
    study.minrl("export", "week", "w.zip", "--weights")
    rewrite_archive("w.zip", "bad.zip", lambda name, content: (name, b"0.9" if name.endswith(MODEL) else content))
    assert "a" in study.minrl("compare", "bad.zip")  # which reads no weights
    assert "fails its checksum" in submit(study, "", "--reuse", "bad.zip", "--runs-dir", "theirs", codes=(2,))
    outside = (b"/policy/", b"/policy/../../../")
    rewrite_archive(
        "w.zip",
        "out.zip",
        lambda name, content: (name, content.replace(*outside) if name == "manifest.json" else content),
    )
    assert "does not unpack" in submit(study, "", "--reuse", "out.zip", "--runs-dir", "theirs", codes=(2,))
    assert not list((study.folder / "theirs").rglob(MODEL))

    (study.rows()[0].path / "policy" / MODEL).write_text("0.9")
    assert "has changed" in study.minrl("export", "week", "new.zip", "--weights", codes=(1, 2))
    assert not (study.folder / "new.zip").exists()


@pytest.mark.long
def test_an_edit_of_a_graders_file_repeats_an_archived_evaluation(study):
    key = study.folder / "key.txt"
    key.write_text("first")
    study.read_files = lambda: ResultFiles({key.name: read_file_versions([str(key)])[str(key)]})
    submit(study, BENCHMARK)
    study.minrl("export", "week", "w.zip", "--weights")
    counts = []
    for runs, content in [("same", "first"), ("same", None), ("same", "second"), ("edited", "second")]:
        key.write_text(content) if content else key.unlink()
        submit(study, BENCHMARK, "--reuse", "w.zip", "--runs-dir", runs)
        counts.append(len(study.evaluated))
    assert counts == [2, 2, 4, 6]


def test_a_custom_trainer_shares_its_output_without_secrets(study, monkeypatch):
    secret = "hf_" + "k3J9" * 9
    monkeypatch.setattr("minrl.sweeps.trainers.custom.run.POLL_S", 0.02)
    monkeypatch.setattr(
        "minrl.sweeps.running.job.redirect_output_to_log",
        lambda path: path.parent.mkdir(parents=True, exist_ok=True) or path.touch(),
    )
    tokens = json.dumps({"eos_token": "<|endoftext|>"})
    files = {"model.pt": "0.5", "tokenizer_config.json": tokens, "args.yaml": f"hub_token: {secret}", ".env": secret}
    writes = "".join(f"open(sys.argv[1] + '/{name}', 'w').write({text!r})\n" for name, text in files.items())
    (study.folder / "train.py").write_text(TRAIN + writes)
    (study.folder / "helper.py").write_text("OFFSET = 0\n")
    (study.folder / "evaluate.py").write_text(EVALUATE)
    for add, options in [("0.5", ()), ("0.75", ("--reuse", "w.zip", "--runs-dir", "theirs"))]:
        (study.folder / "week.yaml").write_text(SWEEP.format(python=sys.executable, add=add))
        study.minrl("sweep", "week.yaml", "--offline", "--allow-command", *options)
        if not options:
            assert "output/.env" in study.minrl("export", "week", "w.zip", "--weights")
    assert secret.encode() not in (study.folder / "w.zip").read_bytes()
    theirs = open_study("week", study.folder / "theirs").runs
    assert theirs["score"].tolist() == [0.75, 0.75]
    output = study.folder / theirs["weights"][0]
    assert [(output / name).read_text() for name in ("model.pt", "tokenizer_config.json")] == ["0.5", tokens]
    assert TrialRecord(output.parent).environment()["restored_from"] == "w.zip"


@pytest.mark.parametrize(
    ("name", "padding", "is_packed"),
    [
        ("last.ckpt", 2**25, False),
        ("model.safetensors", 10, False),
        ("vocab.json", 0, False),
        ("last.ckpt", 2**25, True),
    ],
)
@pytest.mark.parametrize("is_setting", [False, True])
def test_a_file_of_any_size_is_left_out_if_it_has_a_secret(tmp_path, monkeypatch, name, padding, is_packed, is_setting):
    secret = "invented-4f9c2e71b8d05a36"
    config = TrialConfig(program=ProgramConfig(command="train {api_key}", values={"api_key": secret * is_setting}))
    monkeypatch.setenv("JUDGE_API_KEY", "" if is_setting else secret)
    record = TrialRecord(tmp_path / "runs/week/trial")
    record.create(config, TrialIdentity("week", "a", 0, "id"), {})
    (record.path / "output").mkdir()
    (record.path / "output" / name).write_bytes(bytes(padding) + secret[: -1 if is_packed else None].encode())
    assert bool(_list_trial_models(record.path, None)) is is_packed


@pytest.mark.parametrize("keeps_state", [True, False])
def test_the_dry_run_prints_that_no_state_is_kept(study, keeps_state):
    study.settings["trainer.keep_state"] = keeps_state
    assert ("keep no optimizer state" in submit(study, "", "--dry-run")) is not keeps_state
