"""Training from Python: in a process of its own, with the results and errors of the commands."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import psutil
import pytest

import minrl
from minrl import ConfigError, MachineError, TrialError
from minrl.api.child import call_in_child
from minrl.api.settings import as_overrides
from minrl.config.compose import compose

QUICK = {
    **{"model.hidden_size": 16, "model.intermediate_size": 32, "model.num_layers": 1, "model.num_heads": 2},
    **{"model.base.skill_steps": 5, "model.base.habit_steps": 2, "rollout.prompts_per_step": 8, "trainer.steps": 2},
    **{"evaluation.every": 1, "evaluation.problems": 8, "evaluation.record_problems": 2, "evaluation.final_k": 4},
    **{"task.params.train_problems": 64, "task.params.heldout_problems": 32},
}
TRAINER = """
import json, sys
folder, rate = sys.argv[1], float(sys.argv[2])
assert rate > 0
with open(f"{folder}/metrics.jsonl", "a") as log:
    for step in range(1, 5):
        print(json.dumps({"step": step, "eval_accuracy": 0.9 - abs(rate - 2) / 10}), file=log)
"""
CUSTOM = {
    "name": "own",
    "command": f"{sys.executable} trainer.py {{dir}} {{rate}} {{seed}}",
    "metrics": "jsonl",
    "seeds": [0],
}


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("MINRL_RUNS_DIR", "MLFLOW_TRACKING_URI"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.parametrize(
    "text", ["a b", "4", "1e-4", "null", "true", "it's", "a,b", "[x]", "x=y", "a/b.c", "\u00e9", ""]
)
def test_string_settings_keep_their_value_and_type(text: str) -> None:
    assert compose(as_overrides([{"task.params.levels": {"a": text}, "task": "own"}])).task.params["levels"] == {
        "a": text
    }


def test_settings_have_three_forms() -> None:
    given = ["algorithm=grpo", ["seed=3"], {"optim.lr": np.float64(1e-6), "trainer.steps": np.int64(7)}]
    config = compose(as_overrides(given))
    assert config == compose(["algorithm=grpo", "seed=3", "optim.lr=1e-6", "trainer.steps=7"])


@pytest.mark.parametrize(
    ("variants", "cause"),
    [({"a": {"algorithm.loss": len}}, "module:name"), ({"a": ["algorithm.loss=__main__:f"]}, "__main__")],
)
def test_callables_and_code_in_main_are_rejected(variants: dict, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        minrl.sweep({"name": "s", "variants": variants, "seeds": [0]})
    assert os.listdir() == []


@pytest.mark.long
def test_a_mistake_is_raised_in_the_caller_and_leaves_no_file() -> None:
    with pytest.raises(ConfigError, match=r"^variant a: .*trainer\.stepz"):
        minrl.sweep({"name": "s", "variants": {"a": {"trainer.stepz": 1}}, "seeds": [0]})
    assert os.listdir() == []


@pytest.mark.long
def test_a_trial_is_trained_and_evaluated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    (tmp_path / "elsewhere").mkdir()
    (tmp_path / "elsewhere" / "mine.py").write_text("from minrl.trainer.algorithm.methods.sapo import loss\n")
    monkeypatch.syspath_prepend(tmp_path / "elsewhere")
    trial = minrl.train("algorithm=grpo", QUICK, {"algorithm.loss": "mine:loss"}, offline=True)
    assert (trial.state, trial.metrics.index.tolist()) == ("done", [0, 1, 2])
    assert (trial.policy / "config.json").is_file()
    assert "step 2/2" in capsys.readouterr().out
    found = minrl.evaluate(trial, k=2, problems=5, out="results")
    assert len(found.responses) == 10
    assert found.accuracy == pytest.approx((found.responses["verdict"] == "correct").mean())
    assert json.loads(Path("results/summary.json").read_text()) == found.summary


@pytest.mark.release
@pytest.mark.long
def test_a_custom_trainer_is_tuned() -> None:
    Path("trainer.py").write_text(TRAINER)
    sweep = {**CUSTOM, "variants": {"a": {"rate": 1}}}
    tuning = minrl.tune(sweep, {"rate": range(1, 4)}, seeds=[7], offline=True)
    assert tuning.variants == {"a": ["rate=2"]}
    assert len(tuning.study.runs) == 3 * 2  # each rate with the seeds 7 and 0
    with pytest.raises(ConfigError, match="allow-command"):  # a file may come from someone else
        minrl.sweep(tuning.file, runs_dir="other")


@pytest.mark.release
@pytest.mark.long
def test_a_failed_trial_is_an_error_and_the_others_are_kept() -> None:
    Path("trainer.py").write_text(TRAINER)
    with pytest.raises(TrialError, match="own"):
        minrl.sweep({**CUSTOM, "retries": 0, "variants": {"a": {"rate": 1}, "b": {"rate": -1}}}, offline=True)
    assert minrl.open_study("own").status().set_index("variant")["state"].to_dict() == {"a": "done", "b": "failed"}


@pytest.mark.long
def test_a_process_that_dies_is_reported() -> None:
    with pytest.raises(MachineError, match="exit code 9"):
        call_in_child("os:_exit", 9)


SLOW = """
import os, signal, sys, time
from pathlib import Path

def work():
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda got, _: (time.sleep(0.3), Path("stopped").write_text(str(got)), sys.exit()))
    Path("pid").write_text(f"{os.getpid()}.")
    for _ in range(1200):  # a signal just before a sleep does not end it
        time.sleep(0.1)
"""


@pytest.mark.long
@pytest.mark.parametrize(("sent", "received"), [(signal.SIGINT, signal.SIGINT), (signal.SIGKILL, signal.SIGTERM)])
def test_the_process_stops_with_its_caller(tmp_path: Path, sent: int, received: int) -> None:
    Path("slow.py").write_text(SLOW)
    script = f"from minrl.api.child import call_in_child; call_in_child('slow:work', path=[{str(tmp_path)!r}])"
    caller = subprocess.Popen([sys.executable, "-c", script], stderr=subprocess.PIPE, text=True, start_new_session=True)
    while not (Path("pid").exists() and Path("pid").read_text().endswith(".")):
        assert caller.poll() is None
        time.sleep(0.05)
    child = psutil.Process(int(Path("pid").read_text()[:-1]))
    os.killpg(caller.pid, sent)
    _, errors = caller.communicate(timeout=60)
    if sent == signal.SIGINT:
        assert "KeyboardInterrupt" in errors
        assert not child.is_running()  # the caller has waited for it
    deadline = time.monotonic() + 30
    while not (Path("stopped").exists() and Path("stopped").read_text()) and time.monotonic() < deadline:
        time.sleep(0.05)
    assert Path("stopped").read_text() == str(int(received))
