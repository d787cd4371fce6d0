"""A custom trainer's benchmarks, lengths and diverged runs in comparisons, views and papers."""

import random
from pathlib import Path

import pytest

from minrl import open_study
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.runs.source import open_source
from minrl.config.schema import ProgramConfig, TrialConfig
from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState, MetricLine, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import write_plan
from minrl.records.reevaluation import write_final_metrics

LEVELS = {"old": 0.3, "new": 0.4, "other": 0.5}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MINRL_RUNS_DIR", "runs")
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)


def train(lengths, length_name="steps", evaluates=False, diverged=(), overall=0.75):
    """Three seeds of each variant. overall: the accuracy over all problems, as a multiple of that on gsm8k."""
    trials = []
    for variant, steps in lengths.items():
        for seed in range(3):
            record = TrialRecord(Path("runs", "s", f"{variant}{seed}"))
            values = {"method": variant, length_name: str(steps)}
            config = TrialConfig(program=ProgramConfig("train", folder="/project", values=values), seed=seed)
            record.create(config, TrialIdentity("s", variant, seed, record.path.name), {})
            level = LEVELS[variant] + random.Random(record.path.name).uniform(0, 0.01)
            for step in range(steps + 1):
                accuracy = level if step else 0.2
                record.append_metrics(step, {"val/gsm8k/accuracy": accuracy, "val/math500/accuracy": accuracy / 2})
            state = LifecycleState.diverged if (variant, seed) in diverged else LifecycleState.done
            if evaluates and state is LifecycleState.done:
                scores = {"gsm8k": level, "math500": level / 2, "all": overall * level}
                metrics = {f"final/{name}/average_at_1": score for name, score in scores.items()}
                write_final_metrics(record, MetricLine(steps, 0, metrics), {})
            record.write_status(TrialStatus(state, steps, steps, 0, 0, 1, "here"))
            trials.append({"variant": variant, "seed": seed, "trial_id": record.path.name, "steps": 0, "axes": {}})
            trials[-1]["directory"] = record.path.name
    variants = {
        name: [f"program.values.method={name}", f"program.values.{length_name}={steps}"]
        for name, steps in lengths.items()
    }
    names = {"variants": {"new": "Ours"}}
    write_plan(Path("runs", "s"), {"trials": trials, "variants": variants, "display_names": names})
    return open_study("s")


@pytest.mark.parametrize(("overall", "heading"), [(0.75, "Mean"), (0.9, "All")])
def test_each_benchmark_of_the_evaluate_command_has_a_column(overall, heading):
    study = train({"old": 4, "new": 4}, evaluates=True, overall=overall)
    assert study.publication("old").table("md").startswith(f"| Variant | Seeds | GSM8K | MATH-500 | {heading} |")
    assert study.compare("new", "old", "math500").definition.key == "final/math500/average_at_1"


def test_a_diverged_run_does_not_take_the_final_scores_from_the_others():
    study = train({"old": 4, "new": 4, "other": 4}, evaluates=True, diverged=[("new", 2)])
    methods = study.publication("old").methods("txt")
    assert "Ours seed 2 (diverged" in methods
    assert "without a value" not in methods
    assert "late" not in methods.lower()
    view = study.view("weights")
    assert list(view.frame["point"]).count("new") == 2
    assert "late" not in view.lines[0]
    assert [line.split()[0] for line in view.lines].count("Ours") == 2
    assert view.lines[-1] == "Left out: Ours, seed 2 (diverged)."


def test_metrics_with_the_trainers_own_names_are_found():
    study = train({"old": 4, "new": 4})
    assert "val/gsm8k/accuracy" in open_source("s", Path("runs"), metric_keys=KEY_PATTERNS).logged
    assert set(study.runs["score_key"]) == {"val/gsm8k/accuracy"}
    assert study.runs["score"].max() == study.view("weights").frame["score"].max()
    assert study.compare("new", "old", "math500").effect == pytest.approx(0.05, abs=0.005)
    with pytest.raises(ConfigError, match="'aime' is neither"):
        study.compare("new", "old", "aime")


@pytest.mark.parametrize("name", ["steps", "max_steps"])
def test_a_variant_that_the_file_makes_longer_is_compared_at_its_own_end(name):
    study = train({"old": 4, "new": 8}, name)
    assert study.compare("new", "old", "gsm8k").is_tested
    assert "Compared after different numbers of steps: Ours 8, old 4." in study.publication("old").table("md")


def test_a_length_that_the_file_does_not_state_gets_no_test():
    publication = train({"old": 4, "new": 8, "other": 4}, "batch").publication("old")
    table = publication.table("tex")
    assert "all 4 comparisons" in table
    assert "(including 2 without a test)" in table
    assert table.count(r"\rlap{\textsuperscript{b}}") == 2
    assert "Compared after" not in table + publication.methods("txt")
