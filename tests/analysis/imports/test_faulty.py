"""What cannot be imported is reported in one line that names it, with exit code 2, and leaves nothing behind."""

import json
import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.conftest import Minrl

DATA = Path(__file__).parent / "data"
ROWS = [(variant, seed) for variant in ("grpo", "raft") for seed in range(3)]


def table(head: str, *rows: str) -> Callable[[Path], None]:
    return lambda folder: (folder / "runs.csv").write_text("\n".join([head, *rows])) and None


def files(**contents: str) -> Callable[[Path], None]:
    def write(folder: Path) -> None:
        for name, content in contents.items():
            (folder / f"{name}.jsonl").write_text(content)

    return write


def steps(factor: int = 1, values: int = 6) -> str:
    return "\n".join(json.dumps({"step": factor * step, "reward": step / 10}) for step in range(1, values + 1))


def database(folder: Path) -> None:
    with sqlite3.connect(folder / "other.db") as opened:
        opened.execute("CREATE TABLE notes (text TEXT)")


def two_experiments(folder: Path) -> None:
    (folder / "mlflow.db").write_bytes((DATA / "mlflow" / "mlflow.db").read_bytes())
    with sqlite3.connect(folder / "mlflow.db") as opened:
        opened.execute("UPDATE runs SET experiment_id = 0 WHERE name = 'grpo-s0'")


def cut(folder: Path) -> None:
    (folder / "run-1.wandb").write_bytes(b":W&B\xe1\xbe\x00")


def damaged(folder: Path) -> None:
    whole = next((DATA / "tensorboard" / "grpo-s0").iterdir()).read_bytes()
    (folder / "events.out.tfevents.1").write_bytes(whole[:297] + b"\xff" * 20 + whole[317:])


FAULTS: dict[str, tuple[Callable[[Path], None], tuple[str, ...], str]] = {
    "two rows for one run": (
        table("variant,seed,accuracy", "grpo,0,0.5", "grpo,0,0.6", "grpo,1,0.6"),
        (),
        "has 2 rows for variant grpo, seed 0",
    ),
    "two runs for one cell": (
        files(**{"grpo-s0": steps(), "grpo_seed0": steps().replace("0.3", "0.9"), "grpo-s1": steps()}),
        (),
        "2 runs are grpo, seed 0: 'grpo-s0' (",
    ),
    "mixed units of steps": (
        files(**{"grpo-s0": steps(), "grpo-s1": steps(128)}),
        (),
        "the runs count steps in different units: grpo, seed 0 has 6 points up to step 6",
    ),
    "an empty run": (cut, (), "has no metric: there is nothing to compare"),
    "a folder without runs": (lambda folder: None, (), "has no logged runs: minrl reads W&B"),
    "a chart of grouped runs": (
        table(
            "Step,algorithm: grpo - reward,algorithm: grpo - reward__MIN,algorithm: grpo - reward__MAX",
            "1,0.5,0.4,0.6",
        ),
        (),
        "is a chart of grouped runs ('algorithm: grpo - reward')",
    ),
    "a seed that is none": (
        table("variant,seed,accuracy", "grpo,first,0.5", "grpo,second,0.6"),
        (),
        "runs.csv: the seed 'first' must be a whole number",
    ),
    "steps in epochs": (
        table("variant,seed,epoch,accuracy", "grpo,0,0.5,0.5", "grpo,0,1.0,0.6"),
        ("--step", "epoch"),
        "steps must be whole numbers, and epoch has others",
    ),
    "names of another pattern": (
        files(**{"grpo-s0": steps(), "grpo-s1": steps()}),
        ("--pattern", "{variant}_seed{seed}"),
        "the run's name 'grpo-s0' does not match --pattern '{variant}_seed{seed}'",
    ),
    "a parameter that no run has": (
        files(**{"grpo-s0": steps(), "grpo-s1": steps()}),
        ("--axis", "lr"),
        "--axis lr: no such column or parameter",
    ),
    "a counter that no line has": (files(grpo=steps()), ("--step", "update"), "--step update: no such column"),
    "a line that is nested too deeply": (files(grpo='{"x": ' + "[" * 200 + "]" * 200 + "}"), (), "100 levels"),
    "another program's database": (database, (), "other.db cannot be read as a database of MLflow"),
    "several experiments": (
        two_experiments,
        (),
        "has 2 experiments: name one with --experiment (Default, gsm8k-study)",
    ),
    "a damaged file of events": (damaged, (), "events.out.tfevents.1 cannot be read as an event file"),
    "a last step before the first": (
        files(**{"grpo-s0": steps(10), "grpo-s1": steps(10)}),
        ("--until", "5"),
        "--until 5: the run 'grpo-s0' begins later, at step 10",
    ),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_is_reported_in_one_line(minrl: Minrl, tmp_path: Path, fault: str) -> None:
    write, options, says = FAULTS[fault]
    (source := tmp_path / "source").mkdir()
    write(source)
    given = source / "runs.csv" if (source / "runs.csv").exists() else source
    done = minrl("import", str(given), "--name", "study", *options)
    assert done.returncode == 2, done.stdout
    assert says in done.stderr
    assert done.stderr.startswith("error: ")
    assert len(done.stderr.splitlines()) == 1
    assert not (tmp_path / "runs").exists()


def test_a_corrupted_log_among_others_gives_a_draft(minrl: Minrl, tmp_path: Path) -> None:
    files(**{"grpo-s0": '{"step": 1, "reward": 1}\n{"ste\n{"step": 3}', "grpo-s1": steps(), "raft-s1": steps()})(
        tmp_path
    )
    printed = minrl("compare", ".").stdout
    assert printed.startswith("Draft: grpo-s0.jsonl cannot be read")
    assert "line 2 is not JSON" in printed


def test_a_source_that_is_not_there_is_named(minrl: Minrl) -> None:
    done = minrl("import", "wandbb", "--name", "study")
    assert done.returncode == 2
    assert done.stderr.startswith("error: wandbb not found")


def test_a_metric_that_no_run_has_is_named(minrl: Minrl) -> None:
    assert minrl("import", str(DATA / "long.csv"), "--name", "study").returncode == 0
    done = minrl("compare", "study", "--metric", "accuracies", "--against", "grpo")
    assert done.returncode == 2
    assert "'accuracies' is neither an endpoint nor a metric of these runs" in done.stderr
