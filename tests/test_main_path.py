"""One small sweep, from its file through Ray Tune, the trainer and MLflow to a comparison and a figure.

Nothing is mocked. The expected numbers come from the trials' files, by plain arithmetic.
"""

import json
import shutil

import numpy as np
import pandas as pd
import pytest
import yaml
from mlflow import MlflowClient
from scipy import stats

import minrl
from minrl.core import keys
from minrl.records.directory import AVERAGED_DIR, TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial
from tests.in_process import run_minrl
from tests.sweeps.conftest import command_environment, start_python
from tests.trainer.conftest import TINY, bases_dir, tiny_config

__all__ = ["bases_dir", "tiny_config"]

pytestmark = [pytest.mark.core, pytest.mark.long]

SEEDS = (3, 5, 8)
COMMON = ["evaluation.final_k=16", "rollout.n=6"]
VARIANTS = {"grpo": ["algorithm=grpo"], "raftpp": ["algorithm=raftpp", "optim.lr=0.004"]}
CURVES = (keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K3, "val/all/average_at_4")


@pytest.fixture(scope="module")
def runs_dir(tmp_path_factory, tiny_config, bases_dir):
    folder = tmp_path_factory.mktemp("main_path")
    base = ensure_base_model(tiny_config(), bases_dir)
    shutil.copytree(base, folder / "runs" / ".bases" / base.name)
    content = {"name": "small", "overrides": [*TINY, *COMMON], "variants": VARIANTS, "seeds": SEEDS, "concurrency": 1}
    (folder / "small.yaml").write_text(yaml.safe_dump(content))
    with start_python(["sweep", "small.yaml"], folder) as process:
        printed, _ = process.communicate()
    assert process.returncode == 0, printed
    return folder / "runs"


@pytest.fixture(scope="module")
def trials(runs_dir):
    records = [TrialRecord(file.parent) for file in runs_dir.glob("small/*/metrics.jsonl")]
    assert len(records) == len(VARIANTS) * len(SEEDS)
    return {(record.identity().variant, record.identity().seed): record for record in records}


@pytest.fixture(scope="module", params=["folders", "mlflow"])
def study(request, runs_dir, tmp_path_factory):
    if request.param == "folders":
        return minrl.open_study("small", runs_dir=runs_dir)
    empty = tmp_path_factory.mktemp("empty")
    return minrl.open_study("small", runs_dir=empty, tracking_uri=f"sqlite:///{runs_dir}/mlflow.db")


def read_curve(record, key):
    lines = [json.loads(line)["line"] for line in (record.path / "metrics.jsonl").read_text().splitlines()]
    return {line["step"]: line["metrics"][key] for line in lines if key in line["metrics"]}


def count_accuracy(record):
    """Of the averaged weights, from the verdict on each response."""
    [file] = (record.path / AVERAGED_DIR).glob("step_*")
    outcomes = "".join(pd.read_parquet(file)["outcomes"])
    assert len(outcomes) == 12 * 16
    return outcomes.count("1") / len(outcomes)


def test_each_trial_is_done_with_the_settings_of_the_file(trials, tiny_config):
    for variant, overrides in VARIANTS.items():
        for seed in SEEDS:
            record = trials[variant, seed]
            assert (record.status().state, record.status().step) == ("done", 3)
            assert record.config() == tiny_config(*COMMON, *overrides, f"seed={seed}")
            assert list(read_curve(record, "val/all/average_at_4")) == [0, 2, 3]
    assert len({record.identity().trial_id for record in trials.values()}) == len(trials)


def test_variants_of_a_seed_start_alike_and_then_differ(trials):
    entropies = pd.DataFrame({trial: read_curve(record, keys.ROLLOUT_ENTROPY) for trial, record in trials.items()})
    assert dict(entropies.loc[1, "grpo"]) == dict(entropies.loc[1, "raftpp"])
    assert list(entropies.nunique(axis="columns")) == [3, 6, 6]


def test_the_last_trial_of_a_worker_equals_one_that_runs_alone_and_resumes(trials, tmp_path, bases_dir):
    record = trials["raftpp", SEEDS[-1]]
    arguments = (record.config(), record.identity(), tmp_path / "alone", bases_dir, None)
    interrupted = run_trial(*arguments)
    assert [next(interrupted).step for _ in range(3)] == [0, 1, 2]
    interrupted.close()
    assert {status.step for status in run_trial(*arguments)} == {3}
    weights = "policy/model.safetensors"
    assert (tmp_path / "alone" / weights).read_bytes() == (record.path / weights).read_bytes()
    assert count_accuracy(TrialRecord(tmp_path / "alone")) == count_accuracy(record)


def test_mlflow_has_each_trial_below_the_sweep(trials, runs_dir):
    client = MlflowClient(f"sqlite:///{runs_dir}/mlflow.db")
    runs = client.search_runs([client.get_experiment_by_name(keys.EXPERIMENT).experiment_id])
    [parent] = [run for run in runs if run.data.tags[keys.TAG_KIND] == "sweep"]
    children = [run for run in runs if run.data.tags.get(keys.TAG_PARENT) == parent.info.run_id]
    assert len(children) == len(runs) - 1 == len(trials)
    assert {run.info.status for run in runs} == {"FINISHED"}
    for run in children:
        record = trials[run.data.tags[keys.TAG_VARIANT], int(run.data.tags[keys.TAG_SEED])]
        assert float(run.data.params["optim.lr"]) == record.config().optim.lr
        assert run.data.metrics["averaged/all/average_at_16"] == pytest.approx(count_accuracy(record))
        assert run.data.metrics.keys() >= {key for line in read_all_metric_lines(record) for key in line.metrics}
        for key in CURVES:
            points = [(point.step, point.value) for point in client.get_metric_history(run.info.run_id, key)]
            assert sorted(points) == list(read_curve(record, key).items())


def test_the_comparison_is_a_paired_t_test(study, trials):
    scores = {variant: np.array([count_accuracy(trials[variant, seed]) for seed in SEEDS]) for variant in VARIANTS}
    expected = stats.ttest_rel(scores["raftpp"], scores["grpo"])
    difference = study.compare("raftpp", "grpo")
    assert difference.effect == pytest.approx(np.mean(scores["raftpp"] - scores["grpo"]))
    assert (difference.low, difference.high) == pytest.approx(tuple(expected.confidence_interval()))
    assert difference.p == pytest.approx(expected.pvalue)


def test_the_figure_shows_the_mean_and_the_range_of_each_variant(study, trials):
    key = "val/all/average_at_4"
    figure = study.figure(key)
    for variant in ("grpo", "raftpp"):
        curves = 100 * pd.DataFrame([read_curve(trials[variant, seed], key) for seed in SEEDS])
        [line] = [trace for trace in figure.data if trace.name == variant and trace.hovertemplate]
        assert list(line.x) == [0, 2, 3]
        assert list(line.y) == pytest.approx(list(curves.mean()), abs=1e-4)
        [band] = [trace for trace in figure.data if trace.fill and trace.legendgroup == line.legendgroup]
        assert list(band.x) == [0, 2, 3, 3, 2, 0]
        assert list(band.y) == pytest.approx([*curves.max(), *curves.min()[::-1]], abs=1e-4)


def test_the_command_writes_the_figures(runs_dir, tmp_path):
    arguments = ["figures", "small", "--no-png", "--out", str(tmp_path / "figures")]
    done = run_minrl(arguments, runs_dir.parent, command_environment(runs_dir.parent))
    assert done.returncode == 0, done.stderr
    assert "raftpp" in (tmp_path / "figures" / "result.html").read_text()


def test_submitting_again_trains_nothing(runs_dir, trials):
    before = [record.status() for record in trials.values()]
    done = run_minrl(["sweep", "small.yaml"], runs_dir.parent, command_environment(runs_dir.parent))
    assert done.returncode == 0, done.stderr
    assert [record.status() for record in trials.values()] == before
    assert len(list(runs_dir.glob("small/*/metrics.jsonl"))) == len(trials)
