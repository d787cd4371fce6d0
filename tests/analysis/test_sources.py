"""All commands on results and `open_study` open files, folders and minrl's own runs in the same way."""

import errno
import json
import os
import re
import shlex
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from minrl import open_study
from minrl.analysis.imports.detection import detect as reading
from minrl.analysis.imports.writing import resolve_import_target, write_imported_study
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR
from minrl.analysis.runs.read_options import ReadOptions
from minrl.api.sources import derive_study_name
from minrl.core.errors import ConfigError
from tests.analysis.conftest import Store
from tests.conftest import Minrl

COMMANDS = {  # with the arguments that follow the sources
    "compare": (),
    "figures": ("--no-png",),
    "claims": (),
    "report": (),
    "literature": (),
    "export": ("copy.zip",),
    "dashboard": (),
    "import": ("--name", "kept"),
}
OPTIONS = "--variant v --seed s --pattern p --axis a --axis b --step t --until 0 --newest --experiment e --kind k"


def log(file: Path, levels: dict[str, float], steps: Sequence[int] = (0, 4, 8), seeds: int = 3) -> Path:
    """Accuracy starts at 0.1. Afterwards it is the variant's level, times 1, 1.1 and 1.2 for the seeds."""
    rows = [
        f"{variant},{seed},{step},{level * (1 + seed / 10) if step else 0.1}"
        for variant, level in levels.items()
        for seed in range(seeds)
        for step in steps
    ]
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("\n".join(["variant,seed,step,accuracy", *rows]))
    return file


@pytest.fixture
def results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in ("MINRL_RUNS_DIR", "MLFLOW_TRACKING_URI"):
        monkeypatch.delenv(name, raising=False)
    return log(tmp_path / "results" / "log.csv", {"Old": 0.3, "New": 0.5}).parent


@pytest.fixture
def noted(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every reading has a known line, a passing warning and a lasting one."""
    read = reading.detect_study

    def with_notes(*arguments: Any) -> reading.ImportResult:
        study = read(*arguments).study
        metadata = {**study.metadata, "warnings": ["LASTING"]}
        return reading.ImportResult(replace(study, metadata=metadata), ["HOW"], ["PASSING"])

    monkeypatch.setattr("minrl.analysis.imports.read_files.detect_study", with_notes)


@pytest.mark.parametrize("command", COMMANDS)
def test_all_sources_and_options_are_passed_to_one_import(
    minrl: Minrl, results: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    calls = []

    def record(given: Sequence[str], options: ReadOptions, name: str, asking: str, progress: object) -> None:
        calls.append((list(given), options, asking))
        raise ConfigError("recorded")

    monkeypatch.setattr("minrl.analysis.imports.read_files.detect_study", record)
    given = ["results", str(log(results.parent / "more.csv", {"a": 1})), "wandb:team/project"]
    assert minrl(command, *given, *COMMANDS[command], *OPTIONS.split()).returncode == 2
    options = ReadOptions("v", "s", "p", ("a", "b"), "t", 0, True, "e", "k")
    assert calls == [(given, options, command)]
    values = {name: getattr(options, name) for name in vars(options) if name not in ("axes", "metrics")}
    with pytest.raises(ConfigError, match="recorded"):
        open_study(given, axis=["a", "b"], **values)
    assert calls[1][:2] == (given, options)
    assert sorted(options.arguments()) == sorted(OPTIONS.split())


@pytest.mark.usefixtures("results", "noted")
@pytest.mark.parametrize("command", [name for name in COMMANDS if name != "dashboard"])  # which runs until Ctrl-C
def test_a_command_prints_how_it_read_a_folder(minrl: Minrl, command: str) -> None:
    log(Path("results/log.csv"), {"grpo": 0.3, "raftpp": 0.5})
    done = minrl(command, "results", *COMMANDS[command])
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines().count("HOW") == 1
    assert done.stdout.startswith("HOW\n") is (command not in ("compare", "claims")), "these begin with their answer"
    assert re.findall("PASSING|LASTING", done.stderr) == ["PASSING", "LASTING"]


@pytest.mark.usefixtures("results", "noted")
@pytest.mark.parametrize("command", ["compare", "figures", "claims", "report"])
def test_an_imported_study_keeps_its_warnings(minrl: Minrl, command: str) -> None:
    minrl("import", "results", "--name", "kept")
    assert re.findall("PASSING|LASTING", minrl(command, "kept", *COMMANDS[command]).stderr) == ["LASTING"]


@pytest.mark.usefixtures("results", "noted")
def test_output_for_programs_has_only_results(minrl: Minrl) -> None:
    for arguments in (("claims", "--json"), ("figures", "--json", "--no-png"), ("compare", "--markdown")):
        done = minrl(*arguments, "results")
        assert "HOW" in done.stderr
        assert json.loads(done.stdout) if "--json" in arguments else "HOW" not in done.stdout


@pytest.mark.usefixtures("noted")
def test_python_opens_a_path(results: Path, caplog: pytest.LogCaptureFixture) -> None:
    study = open_study(results)
    assert (study.reading, study.warnings) == (("HOW",), ("PASSING", "LASTING"))
    assert caplog.messages[:3] == ["HOW", "PASSING", "LASTING"]
    assert study.compare("new", "old").effect == pytest.approx(0.2 * 1.1)
    assert set(study.table("OLD").frame["of"]) == {"New"}
    assert study.curves("accuracy")["mean"].max() == pytest.approx(0.55)
    assert study.figure("accuracy", variants=["new"]).data
    with pytest.raises(ConfigError, match="no run has"):
        study.samples("new")
    assert os.listdir() == ["results"]


@pytest.mark.usefixtures("results")
def test_figures_take_the_names_of_the_files(minrl: Minrl) -> None:
    done = minrl("figures", "results", "--variants", "new,old", "--against", "new", "--metric", "accuracy", "--no-png")
    assert done.returncode == 0, done.stderr
    assert Path("runs/results/figures/metrics.csv").is_file()


@pytest.mark.parametrize(("steps", "effect"), [((4, 8), 0.55 - 0.22), ((0, 4, 8), 0.55 - 0.1)])
def test_base_is_step_0_or_else_a_variant(tmp_path: Path, steps: tuple[int, ...], effect: float) -> None:
    study = open_study(log(tmp_path / "log.csv", {"Base": 0.2, "new": 0.5}, steps), tmp_path / "runs")
    assert study.compare("new", "base").effect == pytest.approx(effect)


def test_an_imported_study_wins_over_a_folder(minrl: Minrl, results: Path) -> None:
    assert minrl("import", "results").returncode == 0
    log(results / "log.csv", {"Old": 0.3, "Newer": 0.5})
    assert "Newer" not in (done := minrl("compare", "results")).stdout
    assert "./results" in done.stderr
    assert "Newer" in minrl("compare", "./results").stdout
    assert "Newer" in set(open_study(Path("./results")).runs["variant"])
    assert (done := minrl("compare", "results", "--until", "4")).returncode == 2
    assert "./results" in done.stderr
    assert len({minrl("claims", each, "--details").stdout.split()[-1] for each in ("results", "./results")}) == 2
    assert minrl("import", "results", "--force").returncode == 0
    assert "Newer" in minrl("compare", "results").stdout


def test_a_sweep_of_the_store_wins_over_a_folder(results: Path, store: Store) -> None:
    results.rename("pair")
    assert set(open_study("pair", tracking_uri=store.uri).runs["variant"]) == {"grpo", "raftpp"}


def test_the_folder_of_a_sweep_opens_it_or_gives_a_command_that_does(
    minrl: Minrl, tmp_path: Path, store: Store
) -> None:
    (tmp_path / "old runs" / "pair").mkdir(parents=True)
    (tmp_path / "old runs" / "pair" / "plan.json").write_text('{"trials": [{"trial_id": "a"}]}')
    for file in Path(store.uri.removeprefix("sqlite:///")).parent.glob("mlflow.db*"):
        shutil.copy(file, tmp_path / "old runs")
    opened = minrl("compare", "old runs/pair/", "--runs-dir", "old runs")
    assert "raftpp" in opened.stdout
    for given in ("old runs", "old runs/pair"):
        advice = minrl("compare", given).stderr.split("`")[1]
        assert minrl(*shlex.split(advice[advice.index(" compare ") :])).stdout == opened.stdout


def test_a_plan_of_another_tool_is_no_sweep(minrl: Minrl, results: Path) -> None:
    (results / "plan.json").write_text('{"trials": [1, 2]}')
    assert minrl("compare", "results/", "--kind", "table").returncode == 0


@pytest.mark.usefixtures("results")
@pytest.mark.parametrize(
    ("given", "near"), [("resutls", "results"), ("resutls/log.csv", "results"), ("results/lgo.csv", "log.csv")]
)
def test_a_mistyped_path_is_not_found(minrl: Minrl, given: str, near: str) -> None:
    done = minrl("report", given)
    assert done.returncode == 2
    assert f"{given} not found (did you mean {near!r}" in done.stderr
    assert os.listdir() == ["results"]


def test_reading_options_are_rejected_for_sweeps(minrl: Minrl) -> None:
    done = minrl("compare", "tiny.zip", "--until", "0")
    assert (done.returncode, "--until" in done.stderr) == (2, True)


@pytest.mark.parametrize(
    ("given", "name"),
    [
        (["."], "results"),
        (["../results/"], "results"),
        (["a.csv.gz", "b.csv"], "a+b"),
        (list("abcd"), "a+3_more"),
        (["/"], "study"),
        ([".x,y\n.csv"], "x_y_"),
        (["wandb:team/project"], "project"),
        (["http://me:secret@127.0.0.1:5000/?token=secret"], "127.0.0.1_5000"),
    ],
)
def test_names_of_studies(results: Path, given: list[str], name: str) -> None:
    os.chdir(results)
    assert derive_study_name(given, ReadOptions()) == name


@pytest.mark.parametrize("sweep", ["tiny.zip:paper_ablation", "recipe.zip:paper_ablation"])
def test_files_pool_with_a_sweep_whether_or_not_each_seed_has_its_base(tmp_path: Path, sweep: str) -> None:
    file = log(tmp_path / "log.csv", {"Mine": 0.5}, steps=(40, 50))
    file.write_text(file.read_text().replace("accuracy", "reward/accuracy"))
    study = open_study([file, str(BUILT_IN_ARCHIVES_DIR / sweep)], tmp_path / "runs")
    late = study.metrics.query("variant == 'grpo' and key == 'reward/accuracy' and step in (40, 50) and seed < 3")
    found = study.compare("mine", "grpo", "accuracy_late")
    assert (found.n, found.effect) == (3, pytest.approx(0.55 - late["value"].mean()))


@pytest.mark.parametrize("has_links", [True, False])
def test_of_two_imports_under_one_name_the_later_one_fails(
    results: Path, monkeypatch: pytest.MonkeyPatch, has_links: bool
) -> None:
    def unsupported(*_: object) -> None:
        raise OSError(errno.EPERM, "no hard links")

    if not has_links:
        monkeypatch.setattr(os, "link", unsupported)
    files = [results, log(results.parent / "other.csv", {"a": 0.1, "b": 0.2})]
    first, second = (reading.detect_study([str(file)], ReadOptions(), "same").study for file in files)
    targets = [resolve_import_target("same", Path("runs"), replace=False) for _ in files]
    write_imported_study(first, targets[0], replace=False)
    with pytest.raises(ConfigError, match="--force"):
        write_imported_study(second, targets[1], replace=False)
    assert os.listdir("runs/imported") == ["same.zip"]
    assert set(open_study("same").runs["variant"]) == {"Old", "New"}
