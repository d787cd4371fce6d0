"""The histories of `test_histories`, for a user who also edits evaluations, kills them, and removes weights.

After each submission, every number that is shown is that of the present file. A trial lacks a number only if it has
no weights and has never had that evaluation. Nothing is evaluated twice, and no finished trial fails.
"""

import json
import os
import random
import sys
from contextlib import suppress
from dataclasses import dataclass, replace
from uuid import uuid4

import pytest

from minrl import open_study
from minrl.core.errors import ConfigError
from minrl.records.directory import MetricLine, TrialRecord
from minrl.records.reevaluation import choose_result_folder, write_final_metrics
from minrl.trainer.custom_code.loading import import_custom_object
from tests.sweeps.changing.cheap_trainer import Killed
from tests.sweeps.changing.histories import EditedProject, User, compute_score

NUM_ROUNDS = 5
RESULT = "final/all/average_at_1"
NAMES, TEMPERATURES = ("warm", "token", "v1.5"), (0.5, 0.7, 1.5)
SPELLINGS = ("evaluation.temperature={}", "evaluation.temperature={}0", "rollout.temperature={}")
JUDGE = 'def grade(response, api_key=""):\n    return {level}\n'
SCORE = """import json, os, random, sys

output, results, temperature = sys.argv[1:4]
if os.path.exists("fails"):
    sys.exit(1)
os.stat(os.path.join(output, "model.pt"))
with open(os.path.join(output, "..", "used.json")) as file:
    measured = [json.load(file), float(temperature), {level}]
with open(os.path.join(results, "scores.json"), "w") as file:
    json.dump({{"accuracy": random.Random(repr(measured)).uniform(0.5, 0.55)}}, file)
with open(os.path.join(output, "..", f"measured-{{random.random()}}"), "w") as file:
    json.dump(measured, file)
"""


@dataclass(frozen=True)
class Evaluations:
    """temperatures: by name; a custom trainer has only the first. level: a constant in the grader's code."""

    temperatures: tuple[tuple[str, float], ...] = ((NAMES[0], TEMPERATURES[0]),)
    level: int = 0
    spelling: int = 0


class EvaluatedProject(EditedProject):
    evaluations = Evaluations()

    def __init__(self, folder, monkeypatch, has_custom_trainer, choose):
        super().__init__(folder, monkeypatch, has_custom_trainer, choose)
        monkeypatch.setattr("minrl.trainer.trial.named_evaluations.evaluate_trial", self._evaluate_trial)

    def save(self):
        self.write("judge.py", (SCORE if self.has_custom_trainer else JUDGE).format(level=self.evaluations.level))
        super().save()

    def _describe_command(self):
        content = super()._describe_command()
        content["command"] += " && touch {dir}/model.pt"
        for _, temperature in self.evaluations.temperatures[:1]:
            content["evaluate"] = f"{sys.executable} -S judge.py {{dir}} {{results}} {temperature} {{api_key}}"
        return content

    def _describe_settings(self):
        spelling, grader = self.evaluations.spelling, ["task.reward=judge:grade"]
        grader.append(f"task.reward_params.api_key={self.state.api_key}")
        named = {
            name: [SPELLINGS[spelling].format(temperature), *grader][:: -1 if spelling else 1]
            for name, temperature in self.evaluations.temperatures
        }
        return super()._describe_settings() | ({"evaluations": named} if named else {})

    def evaluate(self, record, size):
        (record.path / "policy").mkdir(exist_ok=True)
        super().evaluate(record, size)

    def _evaluate_trial(self, record, planned, _):
        folder = choose_result_folder(record, planned.name, planned.key)
        (folder.path / "final").mkdir(parents=True, exist_ok=True)
        if (self.folder / "fails").exists():
            raise Killed if (self.folder / "fails").read_text() == "kill" else ConfigError("the grader has failed")
        assert (record.path / "policy").is_dir()
        self.forget_modules()
        level = import_custom_object("task.reward", planned.value.grader.reward, "function")("")
        measured = [json.loads((record.path / "used.json").read_text()), planned.value.sampling.temperature, level]
        line = MetricLine(2, 0, {RESULT: compute_score(measured)})
        write_final_metrics(folder, line, planned.describe_request())
        (record.path / f"measured-{uuid4()}").write_text(json.dumps(measured))

    def forget_modules(self):
        super().forget_modules()
        sys.modules.pop("judge", None)

    def list_planned_temperatures(self):
        """By the key of each result."""
        temperatures = self.evaluations.temperatures
        if self.has_custom_trainer:
            return {RESULT: temperatures[0][1]} if temperatures else {}
        return {f"evaluations/{name}/{RESULT}": temperature for name, temperature in temperatures}


class EvaluatingUser(User):
    EDITS = ("add", "temperature", "temperature", "name", "remove", "grader", "spelling", "weights", *["undo"] * 3)
    OTHER_EDITS = ("key", "value", "seeds", "rename")

    def __init__(self, project, generator):
        super().__init__(project, generator)
        self.earlier = [project.evaluations]

    def edit(self, kind=None):
        project, choose = self.project, self.random.choice
        kind, state = kind or choose([*self.EDITS, *self.OTHER_EDITS]), project.evaluations
        first, *others = state.temperatures or Evaluations.temperatures
        new_name = choose([name for name in NAMES if name not in dict(state.temperatures)] or [first[0]])
        match kind:
            case "add":
                state = replace(state, temperatures=((new_name, choose(TEMPERATURES)), *state.temperatures[-1:]))
            case "temperature":
                other = choose([value for value in TEMPERATURES if value != first[1]])
                state = replace(state, temperatures=((first[0], other), *others))
            case "name":
                state = replace(state, temperatures=((new_name, first[1]), *others))
            case "remove":
                state = replace(state, temperatures=tuple(others))
            case "grader":
                state = replace(state, level=1 - state.level)
            case "spelling":
                state = replace(state, spelling=(state.spelling + 1) % len(SPELLINGS))
            case "weights":
                project.minrl(
                    "doctor", "--remove-weights", "week", "--variant", project.rows()[0].variant, codes=(0, 1)
                )
            case "undo":
                state = choose(self.earlier)
            case _:
                super().edit(kind)
        project.evaluations = state
        self.earlier.append(state)
        print(kind, state)

    def submit_and_break_evaluations(self):
        """A kill would leave a custom trainer's process running, so its command only fails."""
        marker = self.project.folder / "fails"
        marker.write_text(self.random.choice(["kill", "error"]))
        with suppress(Killed):
            self.submit(codes=(0, 1))
        marker.unlink()


def check_results(project, is_complete=True):
    """Returns the number of results that are shown."""
    study = open_study("week", runs_dir=project.folder / "runs")
    metrics = study.metrics[study.metrics["key"].astype(str).str.endswith(RESULT)]
    run_ids, num_shown = dict(zip(study.runs["trial_id"], study.runs["run_id"], strict=True)), 0
    for row in project.rows():
        if not (row.path / "used.json").exists():  # the sweep was killed before this trial
            continue
        assert TrialRecord(row.path).status().state == "done"
        assert row.state_name != "failed"
        used = json.loads((row.path / "used.json").read_text())
        measured = [file.read_text() for file in row.path.glob("measured-*")]
        assert len(set(measured)) == len(measured), "an evaluation was repeated"
        can_evaluate = is_complete and any((row.path / name).exists() for name in ("policy", "output/model.pt"))
        expected = {
            key: compute_score(wanted)
            for key, temperature in project.list_planned_temperatures().items()
            if json.dumps(wanted := [used, temperature, project.evaluations.level]) in measured or can_evaluate
        }
        of_run = metrics[metrics["run_id"] == run_ids[row.trial_id]]
        assert dict(zip(of_run["key"], of_run["value"], strict=True)) == pytest.approx(expected)
        assert {key: value for key, value in row.metrics.items() if key.endswith(RESULT)} == expected
        num_shown += len(expected)
    return num_shown


@pytest.mark.parametrize("has_custom_trainer", [False, True], ids=["minrl", "custom"])
@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "2"))))
def test_the_results_depend_on_the_evaluations_in_the_file(tmp_path, monkeypatch, has_custom_trainer, seed):
    generator = random.Random(f"{seed} {has_custom_trainer} evaluations")
    project = EvaluatedProject(tmp_path, monkeypatch, has_custom_trainer, generator.choice)
    project.state = replace(project.state, seeds=(0,))
    user = EvaluatingUser(project, generator)
    user.submit()
    assert check_results(project) == 2
    for _ in range(NUM_ROUNDS):
        for _ in range(2):
            user.edit()
        if generator.random() < 0.4:
            user.submit_and_break_evaluations()
            check_results(project, is_complete=False)
        user.submit(codes=(0, 1) if has_custom_trainer else (0,))  # its command fails without weights
        check_results(project)
    project.evaluations = user.earlier[0]
    user.submit(codes=(0, 1) if has_custom_trainer else (0,))
    check_results(project)


def test_a_grader_of_an_evaluation_gives_a_verdict_on_variants_with_other_rewards(tmp_path, monkeypatch):
    class Project(EvaluatedProject):
        def _describe_settings(self):
            content = super()._describe_settings()
            self.write("paid.py", "def pay(response, bonus=0):\n    return 2\n")
            content["variants"]["a"] += ["task.reward=paid:pay", "task.correct_from=2", "task.reward_params.bonus=1"]
            content["evaluations"]["inherited"] = ["evaluation.temperature=0.1"]
            return content

        def _evaluate_trial(self, record, planned, _):
            line = MetricLine(2, 0, {"final/all/average_at_4": compute_score(record.path.name)})
            write_final_metrics(record.evaluation_record(planned.name), line, planned.describe_request())

    project = Project(tmp_path, monkeypatch, False, min)
    project.submit()

    def list_failed_conditions(name):
        printed = project.minrl("compare", "week", "--against", "a", "--metric", name, "--json", "--no-png")
        return [each for each in json.loads(printed)["comparisons"][0]["conditions"] if each["state"] == "fails"]

    assert list_failed_conditions("warm") == []
    assert "correct" in str(list_failed_conditions("inherited"))


@pytest.mark.parametrize("has_custom_trainer", [False, True], ids=["minrl", "custom"])
def test_a_dry_run_counts_copied_trials_as_the_sweep_does(tmp_path, monkeypatch, has_custom_trainer):
    project = EvaluatedProject(tmp_path, monkeypatch, has_custom_trainer, min)
    project.state = replace(project.state, seeds=(0,))
    project.submit()
    num_trials = len(project.rows())
    for name, temperature, expected in [
        ("same", TEMPERATURES[0], f"{num_trials} done in other sweeps"),
        ("edited", TEMPERATURES[1], f"0 to run, {num_trials} to evaluate"),
    ]:
        project.evaluations = Evaluations(((NAMES[0], temperature),))
        project.save()
        project.write("week.yaml", (project.folder / "week.yaml").read_text().replace("name: week", f"name: {name}"))
        for option in ("--dry-run", "--offline"):
            printed = project.minrl("sweep", "week.yaml", "--allow-command", option)
            assert expected in printed
            assert "0 to run" in printed
