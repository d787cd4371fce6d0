"""Values of a sweep file on their way to a custom trainer, to the ids of trials, and to the analysis."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from minrl.analysis.runs.planned import PlannedRun, build_planned_runs
from minrl.analysis.runs.settings import list_ablation_pairs
from minrl.analysis.runs.slices import parse_assignments, select_by_settings
from minrl.analysis.runs.source import open_source
from minrl.core.errors import ConfigError
from minrl.records.directory import TrialRecord
from minrl.sweeps.file.spec import SPECS_DIR, SweepSpec, load_spec
from minrl.sweeps.planning.trials import PlannedTrial, expand_to_trials, find_differing_settings
from tests.in_process import run_minrl
from tests.sweeps.trainers.test_placeholders import odd_values

COMMAND = "train {seed} {x}"
WAYS = ("variants: {a: {x: VALUE}}", "variants: {a: }\noverrides: {x: VALUE}", "variants: {a: }\naxes: {x: [VALUE]}")
TRAINER = """
import json, pathlib, sys
pathlib.Path(sys.argv[2], "got").write_text(json.dumps(sys.argv[3:]))
pathlib.Path(sys.argv[2], "log.jsonl").write_text('{"step": 1, "accuracy": 0.5}')
"""


def require_command_consent(sweep, runs_dir, allowed):
    sweep.trainer.ask_consent(sweep, runs_dir, allowed)


def spec(folder: Path, settings: str, command: str = COMMAND) -> SweepSpec:
    file = folder / "s.yaml"
    file.write_text(f"name: s\nseeds: [0]\nmetrics: jsonl\ncommand: {json.dumps(command)}\n{settings}")
    return load_spec(file)


def only_trial(folder: Path, value: str, way: str = WAYS[0], command: str = COMMAND) -> PlannedTrial:
    (trial,) = expand_to_trials(spec(folder, way.replace("VALUE", value), command))
    return trial


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("quote", ["", '"', "'"])
def test_a_value_stays_as_it_is_written(tmp_path: Path, way: str, quote: str) -> None:
    for text in ("1.10", "0042", "12e4567", "True", "yes", "1e-6", "1.0", "0x1F", "null", "a b", "-1"):
        assert only_trial(tmp_path, f"{quote}{text}{quote}", way).config.program.values == {"x": text}


@pytest.mark.parametrize("way", WAYS)
def test_the_spelling_of_a_number_keeps_the_id(tmp_path: Path, way: str) -> None:
    passed = {"1e-6": "1e-06", "1.0": "1", "0.50": "0.5", "0.00001": "1e-05", "True": "true", "4": "4", "'1.1'": "1.1"}
    for text, earlier in passed.items():
        trial = only_trial(tmp_path, text, way)
        assert trial.identity.trial_id == only_trial(tmp_path, earlier, way).identity.trial_id
        assert trial.directory.startswith(f"a-x={earlier}-seed0" if "axes" in way else "a-seed0")


def test_a_text_is_not_the_number_that_it_resembles(tmp_path: Path) -> None:
    for text, earlier in {"1.10": "1.1", "0042": "42", "12e4567": "inf", "'True'": "true", "'1.0'": "1"}.items():
        assert only_trial(tmp_path, text).identity.trial_id != only_trial(tmp_path, earlier).identity.trial_id


def test_built_in_sweeps_pass_what_they_passed_before() -> None:
    trials = expand_to_trials(load_spec(SPECS_DIR / "verl_advantages.yaml"))
    values = {"estimator": "grpo", "normalize": "true", "average": "token-mean", "divisor": "null"}
    assert trials[0].config.program.values == values


@pytest.mark.parametrize(
    "values", ["'1.10', '1.1'", "1.10, 1.1", "1.0, 1", "'True', true", "0042, 42", "'1.10', \"'1.10'\""]
)
def test_differently_spelled_values_are_different_grid_cells(tmp_path: Path, values: str) -> None:
    trials = expand_to_trials(spec(tmp_path, f"variants: {{a: }}\naxes: {{x: [{values}]}}"))
    planned = [PlannedRun(t.identity.trial_id, "a", 0, t.identity.axes, t.config) for t in trials]
    runs = build_planned_runs("s", {}, planned)
    assert len(runs.points) == len(find_differing_settings(trials)) == 2
    first = trials[0]
    chosen = select_by_settings(runs, parse_assignments([f"x={first.config.program.values['x']}"]))
    assert list(chosen.runs["trial_id"]) == [first.identity.trial_id]


def test_variants_that_differ_in_spelling_alone_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="same trial"):
        expand_to_trials(spec(tmp_path, "variants: {a: {x: 1.0}, b: {x: 1}}"))


def test_a_folder_that_a_second_shell_would_split_is_rejected_before_any_trial(tmp_path: Path) -> None:
    remote = spec(tmp_path, "variants: {a: }", "ssh node train {seed} {dir}")
    assert expand_to_trials(remote, runs_dir=Path("/runs"))
    with pytest.raises(ConfigError, match="dir="):
        expand_to_trials(remote, runs_dir=Path("/my runs"))


@pytest.mark.parametrize(
    ("command", "asks"),
    [(COMMAND, False), ("{x} {seed}", True), ("python {x} {seed}", True), ("eval {x} {seed}", True)],
)
def test_a_value_that_chooses_code_needs_consent(tmp_path: Path, command: str, asks: bool) -> None:
    require_command_consent(spec(tmp_path, "variants: {a: {x: train}}", command), tmp_path, allowed=True)
    require_command_consent(spec(tmp_path, "variants: {a: {x: train}}", command), tmp_path, allowed=False)
    other = spec(tmp_path, "variants: {a: {x: other}}", command)
    if asks:
        with pytest.raises(ConfigError, match="x=other"):
            require_command_consent(other, tmp_path, allowed=False)
    else:
        require_command_consent(other, tmp_path, allowed=False)


@pytest.mark.long
def test_odd_values_reach_a_trainer_and_its_records(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    values = {f"v{place}": value for place, value in enumerate([*odd_values(10), "???", "1.10", "\\${a}"])}
    words = " ".join(f"{{{name}}} '{{{name}}}' \"{{{name}}}\"" for name in values)
    (tmp_path / "train.py").write_text(TRAINER)
    settings = f"variants: {json.dumps({'a': values, 'b': values | {'v0': '1.1'}, 'c': values | {'v0': '1.10'}})}"
    spec(tmp_path, settings, f"python train.py {{seed}} \"{{dir}}\" '{{variant}}' {words}")
    runs_dir = tmp_path / "it's $(my) runs"
    monkeypatch.setenv("MINRL_RUNS_DIR", str(runs_dir))
    done = run_minrl(["work", "s.yaml", "--allow-command"], tmp_path, dict(os.environ))
    assert done.returncode == 0, done.stdout + done.stderr
    (folder,) = (runs_dir / "s").glob("a-seed0-*")
    assert json.loads((folder / "output" / "got").read_text()) == ["a", *(v for v in values.values() for _ in range(3))]
    assert TrialRecord(folder).config().program.values == values
    assert not (tmp_path / "marker").exists()
    found = list_ablation_pairs(open_source("s", runs_dir, None))
    assert {"b", "c"} in [{each.of, each.against} for each in found], "1.1 and 1.10 are different settings"


@pytest.mark.long
def test_the_command_of_a_dry_run_can_be_copied(tmp_path: Path) -> None:
    value = "it's $(touch marker) " + "long " * 60
    spec(tmp_path, f"variants: {{a: {{x: {json.dumps(value)}}}}}", 'printf %s. {seed} "{x}"')
    line = run_minrl(["sweep", "s.yaml", "--dry-run"], tmp_path, dict(os.environ)).stdout.splitlines()[-1]
    assert subprocess.run(["sh", "-c", line], cwd=tmp_path, capture_output=True, text=True).stdout == f"0.{value}."
