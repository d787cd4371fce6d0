"""Each row of the contract in docs/reference/custom_trainers.md, with real processes."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pandas as pd
import psutil
import pytest

from minrl.analysis.runs.load import load_sweep_runs
from minrl.core.errors import ConfigError, RankDiedError
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.reevaluation import read_final_metrics, select_results
from minrl.records.repair import find_record_damage
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import read_trial_rows
from minrl.sweeps.planning.trials import build_plan_entries, expand_to_trials
from minrl.sweeps.running.evaluating import run_evaluations
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.sweeps.trainers.custom import guard, run
from minrl.sweeps.trainers.custom.commands import format_training_command
from minrl.sweeps.trainers.custom.run import run_custom_trainer
from minrl.sweeps.trainers.interface import Attempt
from tests.mock_gpus import MockGpus

pytestmark = pytest.mark.long  # these tests start programs

SCORE = "val/all/average_at_1"
PREFACE = """
import json, os, pathlib, signal, subprocess, sys, time
out = pathlib.Path(sys.argv[2])
def log(steps, value=0.5, folder=".", **more):
    (out / folder).mkdir(exist_ok=True)
    with open(out / folder / "log.jsonl", "a") as file:
        file.writelines(json.dumps({"step": step, "eval_accuracy": value, **more}) + "\\n" for step in steps)
"""
TRAIN = "python train.py {seed} {dir}"


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(run, "POLL_S", 0.02)
    monkeypatch.setattr(run, "READ_EVERY_S", 0.05)


class Sweep:
    def __init__(self, folder, script="log([1])", command=TRAIN, **keys):
        self.folder = folder
        (folder / "train.py").write_text(PREFACE + script)
        content = {"name": "s", "command": command, "variants": {"a": {}}, "seeds": [0], "metrics": "jsonl", **keys}
        (folder / "s.yaml").write_text(json.dumps(content))

    @property
    def trials(self):
        sweep = plan_sweep(Submission(replace(load_spec(self.folder / "s.yaml"), name="runs"), self.folder))
        return [replace(trial, identity=replace(trial.identity, sweep="s")) for trial in sweep.trials]

    @property
    def record(self):
        return TrialRecord(self.folder / "runs" / self.trials[0].directory)

    def start(self, number=0, tracking=None):
        trial = self.trials[number]
        path = self.folder / "runs" / trial.directory
        path.mkdir(parents=True, exist_ok=True)
        (path / "log.txt").touch()
        return run_custom_trainer(trial.config, trial.identity, path, path / "log.txt", tracking)

    def run(self, tracking=None):
        return [*self.start(tracking=tracking)][-1]

    def start_evaluation(self):
        trial, record = self.trials[0], self.record
        attempt = Attempt(trial.config, trial.identity, record.path, self.folder / "bases", None)
        return run_evaluations(record, trial.evaluations, partial(trial.trainer.evaluate, attempt))

    def until(self, name, running=None):
        running = running or self.start()
        next(_ for _ in running if (self.folder / name).exists())
        return running

    @property
    def scores(self):
        return {line.step: line.metrics.get(SCORE) for line in self.record.metric_lines()}


def is_gone(file):
    pid = int(file.read_text())
    return not psutil.pid_exists(pid) or psutil.Process(pid).status() == psutil.STATUS_ZOMBIE


@pytest.mark.parametrize(
    "command", [f"{TRAIN} | tee out.txt", f"{TRAIN}\ntrue", f"source env/bin/activate\n{TRAIN} good"]
)
def test_a_failure_anywhere_fails_the_trial(tmp_path, command):
    sweep = Sweep(tmp_path, "log([1]); sys.exit(len(sys.argv) == 3)", command)
    with pytest.raises(RuntimeError, match="exit code"):
        sweep.run()
    assert sweep.record.status().state is LifecycleState.failed


def test_without_bash_a_failed_line_fails_too(monkeypatch):
    monkeypatch.setenv("PATH", "")
    assert [
        subprocess.run(guard.build_shell_argv(each), check=False).returncode for each in ("false\ntrue", "true")
    ] == [1, 0]


def test_folder_environment_port_and_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.delenv("WANDB_DIR", raising=False)
    script = "pathlib.Path('got' + sys.argv[1]).write_text(json.dumps([sys.argv[3], dict(os.environ)]))\n"
    script += "pathlib.Path('up' + sys.argv[1]).touch(); time.sleep(60)"
    sweep = Sweep(tmp_path, script, TRAIN + " {port}", seeds=[0, 1])
    running = [sweep.until(f"up{seed}", sweep.start(seed)) for seed in (0, 1)]
    (port, first), (other, second) = (json.loads((tmp_path / f"got{seed}").read_text()) for seed in (0, 1))
    assert port == first["MASTER_PORT"] == first["PET_MASTER_PORT"] != other
    assert first["WANDB_DIR"] == str(sweep.record.path / "output")
    assert first["TMPDIR"] != second["TMPDIR"]
    assert Path(first["TMPDIR"]).is_dir()
    for each in running:
        each.close()
    assert not Path(first["TMPDIR"]).exists()


@pytest.mark.parametrize(("keys", "seen"), [({"resources": {"gpus": 0}}, ""), ({}, "3,4")])
def test_a_command_that_asks_for_no_gpu_sees_none(tmp_path, monkeypatch, keys, seen):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "3,4")
    assert (
        Sweep(tmp_path, f"assert os.environ['CUDA_VISIBLE_DEVICES'] == {seen!r}; log([1])", **keys).run().state
        is LifecycleState.done
    )


SAVING = """
if len(sys.argv) == 3:  # a launcher that ends at once, with a worker in its own session
    subprocess.Popen([sys.executable, *sys.argv, "worker"], start_new_session=True).wait()
def save(*_):
    time.sleep(0.5)
    print("saved", flush=True)
    pathlib.Path("saved").touch()
    sys.exit(0)
signal.signal(signal.SIGTERM, save)
pathlib.Path("pid").write_text(str(os.getpid()))
pathlib.Path("up").touch()
time.sleep(60)
"""


@contextmanager
def blocked_sigterm():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


@pytest.mark.parametrize("command", [TRAIN, f"exec {TRAIN}", f"{TRAIN} 2>&1 | tee out.txt; touch went_on"])
def test_every_process_gets_the_signal_and_time_to_save(tmp_path, command):
    sweep = Sweep(tmp_path, SAVING, command)
    with blocked_sigterm():
        running = sweep.until("up")
    running.close()
    assert ((tmp_path / "saved").exists(), (tmp_path / "went_on").exists()) == (True, False)
    assert is_gone(tmp_path / "pid")
    assert sweep.record.status().state is LifecycleState.interrupted


@pytest.mark.parametrize("command", [f"exec {TRAIN} alone", TRAIN])
def test_a_signal_to_all_processes_is_no_end_of_the_training(tmp_path, command):
    sweep = Sweep(tmp_path, "log([1, 2])" + SAVING, command)
    running = sweep.until("up")
    trainer = psutil.Process(int((tmp_path / "pid").read_text()))
    for process in [
        trainer,
        *(
            each
            for each in trainer.parents()
            if each in psutil.Process().children(recursive=True) and guard.__file__ in each.cmdline()
        ),
    ]:
        process.terminate()
    with pytest.raises(RankDiedError):
        list(running)
    assert (tmp_path / "saved").exists()


SLOW_SAVING = """
def save(*_):
    with open("signals", "a") as file:
        file.write("TERM ")
    subprocess.run(["sh", "-c", "sleep 0.5; touch saved"])
    sys.exit(0)
signal.signal(signal.SIGTERM, save)
pathlib.Path("pid").write_text(str(os.getpid()))
pathlib.Path("up").touch()
time.sleep(60)
"""


@pytest.mark.parametrize(
    ("number", "receivers"),
    [(signal.SIGUSR1, "all"), (signal.SIGTERM, "all"), (signal.SIGTERM, "guards"), (None, "none")],
)
def test_a_trainer_gets_one_sigterm_whoever_the_scheduler_signals(tmp_path, number, receivers):
    running = Sweep(tmp_path, SLOW_SAVING, f"{TRAIN}; true").until("up")
    trainer = psutil.Process(int((tmp_path / "pid").read_text()))
    own = psutil.Process().children(recursive=True)
    guards = [each for each in trainer.parents() if each in own and guard.__file__ in each.cmdline()]
    for process in {"all": [guards[-1], *guards[-1].children(recursive=True)], "guards": guards, "none": []}[receivers]:
        process.send_signal(number)
    running.close()
    assert ((tmp_path / "signals").read_text(), (tmp_path / "saved").exists()) == ("TERM ", True)


def test_a_process_that_ignores_the_signal_is_killed_after_the_grace(tmp_path):
    Sweep(tmp_path, SAVING.replace("0.5", "60"), grace="0.3 s").until("up").close()
    assert (is_gone(tmp_path / "pid"), (tmp_path / "saved").exists()) == (True, False)


def test_no_process_outlives_the_command(tmp_path):
    script = (
        "pathlib.Path('pid').write_text(str(subprocess.Popen(['sleep', '60'], start_new_session=True).pid)); log([1])"
    )
    assert Sweep(tmp_path, script).run().state is LifecycleState.done
    assert is_gone(tmp_path / "pid")


@pytest.mark.parametrize("victim", ["outer", "inner"])
def test_no_process_outlives_a_guard_that_is_killed(tmp_path, victim):
    command = f"setsid sleep 60 & echo $! > {tmp_path}/new; mv {tmp_path}/new {tmp_path}/pid; wait"
    with subprocess.Popen(
        [sys.executable, guard.__file__, command, str(tmp_path / "lock")], stdin=subprocess.PIPE
    ) as outer:
        while not (tmp_path / "pid").exists():
            time.sleep(0.02)
        os.kill(outer.pid if victim == "outer" else psutil.Process(outer.pid).children()[0].pid, signal.SIGKILL)
    with subprocess.Popen(
        [sys.executable, guard.__file__, ":", str(tmp_path / "lock")], stdin=subprocess.PIPE
    ) as later:
        assert later.wait(20) == 0
    assert is_gone(tmp_path / "pid")


@pytest.mark.parametrize(("key", "error"), [("time_limit", TimeoutError), ("silence", RankDiedError)])
def test_a_limit_ends_a_command_that_hangs(tmp_path, key, error):
    with pytest.raises(error):
        Sweep(tmp_path, "time.sleep(60)", **{key: "0.3 s"}).run()


def test_a_command_that_logs_is_not_silent(tmp_path):
    assert (
        Sweep(tmp_path, "for step in range(25): log([step]); time.sleep(0.2)", silence="4 s").run().state
        is LifecycleState.done
    )


@pytest.mark.parametrize(
    ("place", "values"),
    [
        ("--config={x}", {"x": "a.json"}),
        ("--config=a.json", {}),
        ("{variant}.json", {}),
        ("{x}", {"x": ["-c", "a.json"]}),
    ],
)
def test_an_edited_file_is_a_new_trial(tmp_path, place, values):
    (tmp_path / "a.json").write_text("1")
    sweep = Sweep(tmp_path, command=f"{TRAIN} {place}", variants={"a": values})
    sweep.run()
    assert sweep.record.exists
    (tmp_path / "a.json").write_text("2")
    assert not sweep.record.exists


def test_the_label_counts_only_if_the_command_uses_it(tmp_path):
    ids = {
        (place, label): Sweep(tmp_path, command=f"{TRAIN} {place}", variants={label: {}}).trials[0].identity.trial_id
        for place in ("{variant}", "")
        for label in "ab"
    }
    assert (ids["{variant}", "a"] == ids["{variant}", "b"], ids["", "a"] == ids["", "b"]) == (False, True)


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize("end", ["--out=result.txt", "> result.txt", "| tee -a result.txt"])
def test_a_file_that_the_command_writes_is_no_input(tmp_path, exists, end):
    if exists:
        (tmp_path / "result.txt").write_text("old")
    sweep = Sweep(tmp_path, "log([1]); open('result.txt', 'a').write('new')", f"{TRAIN} {end}", seeds=[0, 1])
    for number in (0, 1):  # after only one run, the change might be the user's
        [*sweep.start(number)]
    assert sweep.record.status().state is LifecycleState.done
    assert len(list((tmp_path / "runs").iterdir())) == 2


def test_a_trial_of_an_earlier_release_stays_done(tmp_path):
    (tmp_path / "a.json").write_text("1")
    sweep = Sweep(tmp_path, command=TRAIN + " {variant}.json")
    sweep.run()
    record = sweep.record
    environment = record.environment()
    record.write_environment(
        {**environment, "program": {key: environment["program"][key] for key in ("command", "files")}}
    )
    assert sweep.record.path == record.path


@pytest.mark.parametrize(
    ("rule", "state"), [({"eval_accuracy": 0.7}, LifecycleState.done), ({SCORE: "< 0.2"}, LifecycleState.stopped)]
)
def test_stop_rules_take_both_names_of_a_metric(tmp_path, rule, state):
    status = Sweep(tmp_path, "log([1]); log([2], 0.8); log([3], 0.1); log([4]); time.sleep(60)", stop=rule).run()
    assert (status.state, status.reason is not None) == (state, True)


@pytest.mark.parametrize("code", [0, 1])
def test_metrics_that_turn_nan_for_good_are_a_divergence(tmp_path, code):
    sweep = Sweep(tmp_path, f"log([1, 2], loss=1); log([3, 4], float('nan'), loss=float('nan')); sys.exit({code})")
    status = sweep.run()
    assert (status.state, "step 3" in status.reason, sweep.scores) == (LifecycleState.diverged, True, {1: 0.5, 2: 0.5})


@pytest.mark.parametrize(
    ("metric", "state"),
    [("loss=float('nan')", "diverged"), ("grad_norm=None", "done"), ("kl=float('nan')", "done")],
)
def test_a_metric_that_is_nan_from_the_start(tmp_path, metric, state):
    assert Sweep(tmp_path, f"log([1, 2, 3], {metric})").run().state == state


def test_one_step_with_nan_is_not_a_divergence(tmp_path):
    assert (
        Sweep(tmp_path, "log([1], loss=1); log([2], loss=float('nan')); log([3], loss=1)").run().state
        is LifecycleState.done
    )


def test_steps_may_be_any_numbers(tmp_path):
    sweep = Sweep(tmp_path, "log(range(10**8, 10**9 + 1, 10**8))")
    assert sweep.run().step == 10**9
    assert [*sweep.scores] == [*range(10**8, 10**9 + 1, 10**8)]
    assert not [*find_record_damage(sweep.record)]
    file = sweep.record.path / "metrics.jsonl"
    file.write_text(file.read_text().replace("0.5", "0.6", 1))
    assert [*find_record_damage(sweep.record)]


RESUMING = """
if len(sys.argv) == 3:
    log(range(10, 100, 10), 0.1, "first" if "FOLDER" == "second" else ".")
    pathlib.Path("up").touch()
    time.sleep(60)
if EMPTIES:
    (out / "log.jsonl").unlink()
log(range(30, 110, 10), 0.9, "FOLDER")
"""


@pytest.mark.parametrize(("folder", "empties"), [(".", False), (".", True), ("second", False)])
def test_a_resume_replaces_the_steps_that_it_trains_again(tmp_path, folder, empties):
    sweep = Sweep(
        tmp_path, RESUMING.replace("FOLDER", folder).replace("EMPTIES", str(empties)), resume=TRAIN + " again"
    )
    sweep.until("up").close()
    assert sweep.scores[90] == 0.1
    assert sweep.run().state is LifecycleState.done
    assert sweep.scores == {10: 0.1, 20: 0.1, **dict.fromkeys(range(30, 110, 10), 0.9)}


def test_mlflow_has_no_abandoned_steps(tmp_path):
    from minrl.records.tracking.store import connect_to_mlflow, prepare_mlflow_store

    uri = f"sqlite:///{tmp_path}/mlflow.db"
    prepare_mlflow_store(uri)
    sweep = Sweep(tmp_path, RESUMING.replace("FOLDER", ".").replace("EMPTIES", "False"), resume=TRAIN + " again")
    sweep.until("up", sweep.start(tracking=MlflowTarget(uri))).close()
    sweep.run(MlflowTarget(uri))
    client = connect_to_mlflow(uri)
    [stored] = load_sweep_runs(uri, "s", [SCORE]).runs["run_id"]
    points = sorted((each.step, each.value) for each in client.get_metric_history(stored, SCORE))
    assert points == sorted(sweep.scores.items())
    assert load_sweep_runs(uri, "s", [SCORE]).metrics["value"].tolist() == [*sweep.scores.values()]


NO_CHECKPOINT = """
assert len(sys.argv) == 3 and not os.path.exists("broken")
is_first = not os.path.exists("up")
log([1, 2], 0.1 if is_first else 0.9)
pathlib.Path("up").touch()
time.sleep(60 * is_first)
"""


def test_a_resume_that_fails_starts_again_and_loses_nothing(tmp_path):
    sweep = Sweep(tmp_path, NO_CHECKPOINT, resume=TRAIN + " again")
    sweep.until("up").close()
    (tmp_path / "broken").touch()
    with pytest.raises(RuntimeError):
        sweep.run()
    assert "0.1" in (sweep.record.path / "output" / "log.jsonl").read_text()
    (tmp_path / "broken").unlink()
    assert (sweep.run().state, sweep.scores) == (LifecycleState.done, {1: 0.9, 2: 0.9})
    assert len([*sweep.record.path.glob("abandoned/*/output/log.jsonl")]) == 1


@pytest.mark.parametrize(
    ("value", "place", "arguments"),
    [
        ([0.75, "a b", "$HOME; '"], "{x}", ["0.75", "a b", "$HOME; '"]),
        ([0.75, 0.25], '"{x}"', ["0.75 0.25"]),
        ([], "{x} last", ["last"]),
        ({"k": 5, "on": True, "text": "1"}, "{x}", ['{"k": 5, "on": true, "text": "1"}']),
        (0.5, "{x:.0e} {x:.2f} {seed:03d}", ["5e-01", "0.50", "000"]),
        ("[0.75, 0.25]", "{x}", ["[0.75, 0.25]"]),
    ],
)
@pytest.mark.parametrize("way", ["variants", "axes"])
def test_lists_mappings_and_formats(tmp_path, value, place, arguments, way):
    keys = {"variants": {"a": {"x": value}}} if way == "variants" else {"axes": {"x": [value]}}
    [trial] = Sweep(tmp_path, command=f": {{seed}}; printf '%s\\0' {place}", **keys).trials
    printed = subprocess.run(
        guard.build_shell_argv(format_training_command(trial.config, "a", tmp_path)),
        capture_output=True,
        text=True,
        check=True,
    )
    assert printed.stdout.split("\0")[:-1] == arguments


def test_a_format_for_numbers_rejects_text(tmp_path):
    with pytest.raises(ConfigError, match="must be a number"):
        assert Sweep(tmp_path, command=TRAIN + " {x:.2f}", variants={"a": {"x": "fast"}}).trials


EVALUATING = """
with open("started", "a") as file:
    file.write("evaluate " if len(sys.argv) > 3 else "train ")
if len(sys.argv) == 3:
    log([1, 2])
else:
    assert not os.path.exists("broken")
    for name, size in (("gsm8k", 8), ("aime24", 4)):
        rows = [{"benchmark": name, "problem_id": at, "correct": at < int(sys.argv[3])} for at in range(size)]
        with open(out / "results.jsonl", "a") as file:
            file.writelines(json.dumps(row) + "\\n" for row in rows)
"""


def test_evaluate_gives_the_final_evaluation_and_never_trains_again(tmp_path):
    def sweep(solved):
        return Sweep(tmp_path, EVALUATING, evaluate="python train.py {seed} {results} {n}", overrides={"n": solved})

    def read_row(solved):
        row = read_trial_rows(tmp_path / "runs", build_plan_entries(sweep(solved).trials))[0]
        return row.state_name, row.metrics.get("final/gsm8k/average_at_1")

    Sweep(tmp_path, EVALUATING).run()
    list(sweep(1).start_evaluation())
    assert (read_row(1), read_row(4)) == (("done", 1 / 8), ("to evaluate", None))
    (tmp_path / "broken").touch()
    with pytest.raises(RuntimeError, match="evaluate"):
        list(sweep(4).start_evaluation())
    assert sweep(4).record.status().state is LifecycleState.done
    assert (read_row(1), read_row(4)) == (("done", 1 / 8), ("evaluation failed", None))
    (tmp_path / "broken").unlink()
    for solved in (4, 1, 4):
        list(sweep(solved).start_evaluation())
    assert (read_row(1), read_row(4)) == (("done", 1 / 8), ("done", 4 / 8))
    assert (tmp_path / "started").read_text().split() == ["train", *["evaluate"] * 3]
    record = sweep(4).record
    sets = {"gsm8k": 4 / 8, "aime24": 1.0, "all": 8 / 12}
    assert {name: read_final_metrics(record)[f"final/{name}/average_at_1"] for name in sets} == pytest.approx(sets)
    folder = record.path / select_results(record)[""].prefix
    assert pd.read_parquet(folder / "final" / "step_2.parquet")["correct"].sum() == 8
    assert not [*find_record_damage(record), *record.path.glob("abandoned")]


def test_an_interrupted_evaluation_does_not_train_again(tmp_path):
    script = "log([1]); assert not os.path.exists('up')"
    evaluate = "test -e up || (touch up {results}/cut.json; sleep 60); echo '{{\"accuracy\": 0.5}}' > {results}/a.json"
    sweep = Sweep(tmp_path, script, evaluate=evaluate)
    sweep.run()
    sweep.until("up", sweep.start_evaluation()).close()
    assert sweep.run().state is LifecycleState.done
    list(sweep.start_evaluation())
    assert read_final_metrics(sweep.record) == {"final/all/average_at_1": 0.5}
    assert [file.name for file in (sweep.record.path / "results").iterdir()] == ["a.json"]


@pytest.mark.release
def test_tune_chooses_a_value_of_the_command_for_each_variant(tmp_path, minrl_process):
    script = "log([1, 2], 0.9 - abs(float(sys.argv[3]) - float(sys.argv[4])))"
    variants = {"a": {"best": 0.2}, "b": {"best": 0.3}}
    Sweep(tmp_path, script, TRAIN + " {lr} {best} {note}", variants=variants, overrides={"lr": 1, "note": "1.10"})
    code, printed = minrl_process(
        "tune", "s.yaml", "--over", "lr=0.1,0.2,0.3,0.4", "--seeds", "1000", "--allow-command"
    )
    assert code == 0, printed
    values = [trial.config.program.values for trial in expand_to_trials(load_spec(tmp_path / "s_tuned.yaml"))]
    assert {each["note"] for each in values} == {"1.10"}
    assert "0.2 for a; 0.3 for b" in " ".join(minrl_process("compare", "s_tuned", "--against", "a")[1].split())


@pytest.mark.release
def test_a_trial_resumes_from_object_storage(tmp_path, minrl_process):
    script = """
first = not (out / "checkpoint").exists()
(out / "checkpoint").write_text("saved")
log([1, 2] if first else [3], 0.1 if first else 0.9)
sys.exit(first)
"""
    Sweep(tmp_path, script, resume=TRAIN)
    asked = ("sweep", "s.yaml", "--offline", "--allow-command", "--storage", f"file://{tmp_path}/bucket", "--runs-dir")
    assert [minrl_process(*asked, machine)[0] for machine in ("one", "other")] == [1, 0]
    [folder] = (tmp_path / "other" / "s").glob("a-seed0-*")
    assert [line.metrics[SCORE] for line in TrialRecord(folder).metric_lines()] == [0.1, 0.1, 0.9]


@pytest.mark.parametrize(("used_mib", "seen"), [((0,), "None"), ((), "0")])
def test_amds_device_list_is_removed_only_with_nvidia_gpus(tmp_path, monkeypatch, used_mib, seen):
    MockGpus(tmp_path, monkeypatch).show(*used_mib)
    monkeypatch.setenv("ROCR_VISIBLE_DEVICES", "0")
    Sweep(tmp_path, "pathlib.Path('got').write_text(str(os.environ.get('ROCR_VISIBLE_DEVICES'))); log([1])").run()
    assert (tmp_path / "got").read_text() == seen
