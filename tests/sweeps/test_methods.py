"""A sweep of step functions and forks under real Ray, and what comparisons say about it."""

from dataclasses import replace

import pytest

from minrl import ConfigError, open_study
from minrl.analysis.measures.cumulative_cost import read_cumulative_cost
from minrl.analysis.measures.x_axis import XAxis
from minrl.config.compose import compose
from minrl.records.directory import TrialRecord
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from tests.trainer.trial.test_run import numbers, policy

METHODS = """
import os, random, signal, torch
from pathlib import Path

def remembers(step):
    if step.number == 4 and os.path.exists("{marker}"):
        os.remove("{marker}")
        os.kill(os.getpid(), signal.SIGKILL)
    if step.number == 1:  # a change to another package, which only a new process undoes
        torch.seeds = getattr(torch, "seeds", set()) | {{step.config.seed}}
        step.state["mean"] = len(torch.seeds)
    groups = step.sample()
    step.state["mean"] += random.random()
    for group in groups:
        group[0].advantage = step.state["mean"]
    step.update(groups)

def more(step):
    groups = step.sample(step.problems[:8], n=6)
    step.update(step.assign(groups))
    step.update(groups)
"""


def trial(folder, variant, seed):
    records = map(TrialRecord, (file.parent for file in folder.rglob("trial.json") if ".bases" not in file.parts))
    return next(it for it in records if (it.identity().variant, it.identity().seed) == (variant, seed))


@pytest.mark.release
@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.usefixtures("store_of_runs")
def test_a_stateful_method_has_the_same_bytes_alone_in_a_sweep_and_after_a_kill(
    tmp_path, runs_dir, write_spec, minrl_process, second_long
):
    (tmp_path / "methods.py").write_text(METHODS.format(marker=tmp_path / "kill"))
    method = ["algorithm=grpo", "algorithm.step=methods:remembers", "trainer.checkpoint_every=2"]
    alone = ("train", *second_long, *method, "seed=1", "--offline", "--name")
    assert minrl_process(*alone, "alone")[0] == 0
    (tmp_path / "kill").touch()
    assert minrl_process(*alone, "killed")[0] == -9
    assert minrl_process(*alone, "killed")[0] == 0
    code, printed = minrl_process("sweep", str(write_spec(variants={"mine": method}, seeds=[0, 1])))
    assert code == 0, printed
    found = [trial(runs_dir, name, 1) for name in ("alone", "killed", "mine")]
    assert len({policy(each) for each in found}) == 1
    assert numbers(found[0]) == numbers(found[1]) == numbers(found[2])


@pytest.mark.release
@pytest.mark.long
def test_comparisons_report_other_samples_updates_problems_and_forks(tmp_path, trained_here, write_spec, minrl):
    (tmp_path / "methods.py").write_text(METHODS.format(marker=tmp_path / "kill"))
    variants = {
        "grpo": ["algorithm=grpo"],
        "more": ["algorithm=grpo", "algorithm.step=methods:more"],
        "fork": ["algorithm=raftpp", "trainer.start_from=grpo@2"],
    }
    code, printed = minrl("sweep", str(write_spec(variants=variants, seeds=[0, 1, 2])), "--offline")
    assert code == 0, printed
    study = open_study("small", runs_dir=trained_here)
    more, fork = (study.compare(name, "grpo") for name in ("more", "fork"))
    for words in ("16 more responses", "2 more updates", "other problems", "--budget generated_tokens"):
        assert words in " ".join(more.notes)
    assert (fork.n, "grpo@2" in " ".join(fork.notes)) == (3, True)
    assert more.untested is None
    assert "chose the problems" in study.compare("more", "grpo", "reward/accuracy").untested
    assert sorted({*read_cumulative_cost(study._pooled, XAxis.samples).iloc[-1]}) == [4 * 8 * 4, 4 * 8 * 6]
    assert minrl("doctor", "runs")[0] == 0


@pytest.mark.parametrize(("start", "named"), [("gpro@2", "grpo"), ("fork@2", "fork")])
def test_a_fork_must_name_another_variant(start, named, write_spec):
    spec = write_spec(variants={"grpo": ["algorithm=grpo"], "fork": [f"trainer.start_from={start}"]})
    with pytest.raises(ConfigError, match=named):
        expand_to_trials(load_spec(spec))


def test_a_part_of_a_sweep_keeps_the_variants_that_it_continues(write_spec):
    variants = {"a": ["algorithm=grpo"], "b": ["trainer.start_from=a@1"], "c": ["trainer.start_from=b@2"], "d": []}
    assert load_spec(write_spec(variants=variants)).list_needed_variants(["c"]) == {"a", "b", "c"}


def test_the_estimate_of_memory_counts_a_teacher():
    """With a fixed share for vLLM, which would otherwise give way to the teacher."""
    alone = compose(["scale=paper_qwen_1_5b", "algorithm.step=mine:distill", "rollout.gpu_memory_utilization=0.6"])
    taught = replace(alone, model=replace(alone.model, others={"teacher": alone.model.path}))
    shape = read_decoder_shape(alone.model)
    peaks = [estimate_trial_resources(config).memory.peak for config in (alone, taught)]
    assert peaks[1] - peaks[0] == pytest.approx(2 * shape.parameters)
