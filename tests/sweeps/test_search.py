"""A search from its file to its verdict. Scores come from a formula, and nothing is learned."""

import json
import random
from dataclasses import replace
from math import log2

import pytest

from minrl import open_study
from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.search import select_needed_trials, write_search_record
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.planning.search import follow_search
from minrl.sweeps.planning.search_terms import TrialEnd
from minrl.sweeps.running.workers.dead_trials import record_trial_failure
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import has_work_for_jobs
from tests.sweeps.without_ray import recorded

LR = "optim.lr_scale"
SCORE = keys.val_key(keys.VAL_ALL, keys.average_at(4))
# GRPO is best at 2, and RAFT at 8, which the file does not list.
NEEDED = {
    **{("grpo", rate): [0, 1] for rate in (1, 4)},
    **{("raft", rate): [0, 1] for rate in (1, 2, 4, 16)},
    ("grpo", 2): [0, 1, 2, 3],
    ("raft", 8): [0, 1, 2, 3],
}


def compute_score(variant, rate, seed):
    """Each factor of two costs 10 points."""
    best, top = {"grpo": (2, 0.7), "raft": (8, 0.75)}[variant]
    return top - abs(log2(rate / best)) / 10 + random.Random(f"{variant} {rate:g} {seed}").random() / 200


def group_seeds(trials):
    seeds = {}
    for variant, rate, seed in sorted(trials):
        seeds.setdefault((variant, rate), []).append(seed)
    return seeds


class Study:
    """Runs `machines` jobs at a time, which end in a random order. `faults` has other ends than done."""

    def __init__(self, runs_dir, minrl, write_spec):
        self.sweep_dir, self._minrl, self._write_spec = runs_dir / "small", minrl, write_spec
        self.content = {"search": {LR: [1, 2, 4]}, "seeds": [0, 1, 2, 3], "resources": {"cpus": 0}}
        self.machines, self.random, self.faults, self.trained = 1, random.Random(0), {}, []

    def minrl(self, *arguments, code=0):
        actual, printed = self._minrl(*arguments)
        assert actual == code, printed
        return " ".join(printed.split())

    def sweep(self, *options, code=0):
        self.trained = []
        file = self._write_spec(**self.content, concurrency=self.machines)
        return self.minrl("sweep", str(file), *options, *["--offline"] * ("--tracking-uri" not in options), code=code)

    def read_seeds(self, source="small"):
        runs = open_study(source, self.sweep_dir.parent).runs
        return group_seeds(zip(runs["variant"], runs[LR], runs["seed"], strict=True))

    def run_jobs(self, schedule, on_tick):
        while not schedule.is_over():
            while schedule.start_next() is not None:
                pass
            if schedule.queue.running:
                name = self.random.choice(list(schedule.queue.running))
                schedule.finish(name, self._train(schedule.queue.running[name]))
            on_tick()

    def _train(self, job):
        trial = job.identity.variant, job.config.optim.lr_scale, job.identity.seed
        self.trained.append(trial)
        if self.faults.get(trial) == "failed":
            record_trial_failure(job.path, job.config.trainer.steps, "it crashed")
            return "it crashed"
        recorded(job)
        record = TrialRecord(job.path)
        lines, score = record.metric_lines(), compute_score(*trial)
        record.replace_metrics([replace(line, metrics={SCORE: score if line.step else 0.1}) for line in lines])
        if trial in self.faults:
            record.write_status(replace(record.status(), state=LifecycleState(self.faults[trial])))
        return None


@pytest.fixture
def study(recorded_here, minrl, write_spec, monkeypatch):
    study = Study(recorded_here, minrl, write_spec)
    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", study.run_jobs)
    return study


def test_losing_values_get_two_seeds_and_added_seeds_go_to_the_best(study):
    plan = study.sweep("--dry-run")
    assert "16 to 56 to run" in plan  # 2 * (3 * 2 + 2), and 2 * 7 * 4
    assert "continues with: 0.25, 0.5, 8, 16" in plan
    assert "the search decides the total" in plan
    summary = study.sweep()
    assert group_seeds(study.trained) == NEEDED
    assert "raft is better than grpo" in summary
    for printed in (summary, study.minrl("status", "small"), study.minrl("compare", "small")):
        assert "raft, lr_scale=16 after 2 seeds" in printed
        assert "points behind lr_scale=8" in printed
    assert "20 trials, 20 done before, 0 to run" in study.sweep()
    study.sweep("--add-seeds", "4")
    assert group_seeds(study.trained) == {("grpo", 2): [4], ("raft", 8): [4]}


def test_a_look_at_a_dropped_value_holds_for_the_best_one(tmp_path):
    trials = [
        {"trial_id": f"{rate}-{seed}", "variant": "a", "seed": seed, "axes": {LR: rate}}
        for rate in (1, 2)
        for seed in range(3)
    ]
    plan = {"search": {"settings": [LR]}, "trials": trials, "earlier_looks": [["1-0", "1-1"]]}
    write_search_record(tmp_path, {"outcome": {"dropped": [], "unneeded": ["1-1", "1-2"]}, "results": {}})
    assert select_needed_trials(plan, tmp_path)["earlier_looks"] == [["1-0", "1-1", "2-1"]]


def test_a_search_in_a_finished_sweep_adds_no_seeds(study):
    study.content["seeds"] = [0, 1, 2, 3, 4]
    search = study.content.pop("search")
    study.sweep()
    study.content["search"] = {LR: [0.5, *search[LR]]}
    assert "seeds were added" not in study.sweep()
    assert "seeds were added after a verdict on 5 seeds" in study.sweep("--add-seeds", "5")


@pytest.mark.parametrize("machines", [5, 40])
def test_trials_that_ran_ahead_are_in_no_result(study, machines):
    study.machines = machines
    assert "small: 20 done" in study.sweep()
    assert len(study.trained) > 20
    assert study.read_seeds() == NEEDED
    assert not has_work_for_jobs(SharedFolder(study.sweep_dir))
    trials = json.loads(study.minrl("status", "small", "--json"))
    assert [trial["standing"] for trial in trials] == ["done"] * 20
    assert sum("dropped" in trial for trial in trials) == 12
    assert "incomplete" not in study.minrl("compare", "small")


def test_an_archive_has_the_race_and_continues_it(study, tmp_path):
    study.machines = 9
    study.sweep()
    study.minrl("export", "small", "small.zip")
    assert study.read_seeds(tmp_path / "small.zip") == NEEDED
    assert "small: 20 done" in (status := study.minrl("status", "small.zip"))
    assert "grpo, lr_scale=1 after 2 seeds" in status
    study.minrl("init", "small.zip", "--out", "copy")
    study.trained, options = [], ("--reuse", "small.zip", "--runs-dir", "copy/runs", "--offline")
    assert " 0 to run" in study.minrl("sweep", "copy/small.yaml", *options, "--dry-run")
    study.minrl("sweep", "copy/small.yaml", *options, "--add-seeds", "4")
    assert group_seeds(study.trained) == {("grpo", 2): [4], ("raft", 8): [4]}


def test_a_search_takes_the_trials_of_a_grid(study):
    study.content |= {"name": "grid", "axes": {LR: [1, 2, 4, 8, 16]}, "search": None}
    study.sweep()
    study.content |= {"name": "small", "axes": None, "search": {LR: [1, 2, 4]}}
    assert " 0 to run" in study.sweep("--dry-run")
    study.sweep()
    assert (study.trained, study.read_seeds()) == ([], NEEDED)


def test_a_value_that_diverges_or_crashes_gets_no_more_seeds(study):
    study.content |= {"variants": {"grpo": ["algorithm=grpo"]}, "search": {LR: [0.5, 1, 2, 4, 8]}}
    study.faults = {("grpo", 8, 0): "diverged", ("grpo", 4, 0): "failed"}
    study.sweep(code=1)
    assert [group_seeds(study.trained)["grpo", rate] for rate in (2, 4, 8)] == [[0, 1, 2, 3], [0], [0]]
    assert "lr_scale=8 after 1 seed: seed 0 diverged" in study.minrl("status", "small")
    del study.faults["grpo", 4, 0]
    study.sweep()
    assert group_seeds(study.trained) == {("grpo", 4): [0, 1]}


def test_a_trial_that_failed_ahead_of_the_race_is_no_failure(study):
    study.machines, study.faults = 40, {("grpo", rate, seed): "failed" for rate in (1, 4) for seed in (2, 3)}
    assert "small: 20 done" in study.sweep()
    assert study.faults.keys() <= set(study.trained)


def test_a_lost_record_is_restored_and_retraining_starts_again(study):
    study.content["variants"] = {"grpo": ["algorithm=grpo"]}
    study.sweep()
    (study.sweep_dir / "search.json").write_text("{")
    assert len(read_ledger(study.sweep_dir)) == 8
    study.sweep()
    assert "incomplete" not in study.minrl("compare", "small")
    for _ in range(2):
        study.sweep("--retrain")
        assert len(study.trained) == 8


def test_added_values_end_at_the_limit_and_before_an_invalid_one(study):
    study.content |= {"search": {LR: [1, 2], "optim.min_lr_ratio": [0.3, 0.6]}, "search_beyond": 1}
    study.content["variants"] = {"grpo": ["algorithm=grpo", "optim.schedule=cosine"]}
    plan = study.sweep("--dry-run")
    assert f"{LR} continues with: 0.5, 4 " in plan
    assert "min_lr_ratio continues with: 0.15 " in plan


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ({"axes": {"raft": {LR: [1, 2]}}}, "under both axes and search"),
        ({"search": None, "search_by": "pass@k"}, "search_by needs the key search"),
        ({"search_by": "acuracy"}, "did you mean 'accuracy'"),
        ({"search": {"rafd": {LR: [1, 2]}}}, "search.rafd must be a list"),
        ({"search": {LR: [1, 1]}}, "are the same trial"),
        ({"search": {LR: 3}}, "search"),
    ],
)
def test_mistakes_in_the_file(study, content, message):
    study.content |= content
    assert message in study.sweep(code=2)


def test_a_trial_takes_part_once_it_has_the_evaluation_that_decides(tmp_path):
    def entry(rate):
        return {"variant": "a", "seed": 0, "axes": {LR: rate}, "trial_id": str(rate)}

    search = {"settings": [LR], "by": "warm:pass@k", "max_added": 0}
    plan = {"axes": {LR: [1, 2]}, "seeds": [0], "trials": [entry(1), entry(2)], "search": search}
    for pending, num_dropped in (("warm", 0), ("other", 1)):
        ends = {"2": TrialEnd("stopped", tmp_path, "", (pending,))}
        assert len(follow_search(plan, tmp_path, ends).record["outcome"]["dropped"]) == num_dropped


def test_a_template_suggests_a_search_that_works(study, tmp_path):
    study.minrl("init", "my_method")
    file = tmp_path / "my_method.yaml"
    file.write_text(file.read_text().replace("# search:", "search:"))
    assert "18 to 70 to run" in study.minrl("sweep", "my_method.yaml", "--dry-run")


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_mlflow_alone_gives_the_same_runs(study):
    study.machines, uri = 9, default_tracking_uri(study.sweep_dir.parent)
    study.sweep("--tracking-uri", uri)
    study.minrl("sync", "small")
    runs = load_sweep_runs(uri, "small")
    assert (len(runs.runs), runs.missing) == (20, ())


@pytest.mark.long
def test_a_worker_races_a_command_by_its_loss(minrl, tmp_path):
    (tmp_path / "idea.yaml").write_text("""
name: idea
command: echo '{{"step":1,"accuracy":0.{lr},"eval_loss":'$((({lr} - 4) * ({lr} - 4))).0{seed}'}}' > {dir}/log.jsonl
metrics: jsonl
variants: {mine: {}}
search: {lr: [2, 4]}
search_by: eval_loss
seeds: [0, 1, 2]
""")
    code, printed = minrl("work", "idea.yaml", "--offline", "--allow-command")
    assert code == 0, printed
    rows = read_ledger(tmp_path / "runs" / "idea")
    assert [(row.axes["lr"], row.state) for row in rows if row.seed == 2] == [(4, "done")]
    assert sorted(row.axes["lr"] for row in rows if row.seed == 0) == [2, 4, 8]
