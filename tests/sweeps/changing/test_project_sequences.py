"""After any sequence of edits of a project, two equal variants never get a verdict, and harmless edits never cost one.

MINRL_TEST_SEQUENCES sets the number of sequences.
"""

import os
import random
from itertools import count

import pytest

from tests.sweeps.changing.project import UNUSED, Project

NUM_ROUNDS = 2  # of edits, each with a submission and a comparison
HARMLESS = ("notes", "comment", "function", "commit", "accept")
HARMFUL = ("edit", "edit", "undo", "branch", "while running", "keep code", "reevaluate")


class User:
    """Every fourth user makes only harmless edits."""

    def __init__(self, project, seed):
        self.project, self.random = project, random.Random(seed)
        self.is_careful = seed // 2 % 4 == 3
        self.values = count(1)
        self.edited = set()
        self.options = []

    def edit(self):
        project, choose = self.project, self.random.choice
        action, name = choose(HARMLESS if self.is_careful else HARMLESS + HARMFUL * 2), choose(project.inputs)
        print(action, name)
        match action:
            case "notes":
                project.write(choose(["notes.md", "explore.ipynb", "docs/plan.md"]), next(self.values))
            case "comment":
                project.append(choose([project.main, UNUSED]), f"# {next(self.values)}\n")
            case "function":
                name = UNUSED if project.has_custom_trainer else choose([project.main, UNUSED])
                project.append(name, f"def idea{next(self.values)}(step):\n    return 7\n")
            case "commit" if project.has_git:
                project.commit()
            case "accept":
                project.write(UNUSED, next(self.values))
                self.options += ["--accept-edit", UNUSED]
            case "edit" | "undo":
                project.write(name, next(self.values) if action == "edit" else 0)
            case "branch" if project.has_git:
                project.commit()
                project.git("checkout", "-b", f"idea{next(self.values)}")
                project.write(name, next(self.values))
                project.commit()
                project.git("checkout", choose(["main", "HEAD"]))
            case "while running":
                project.write_during_next_trial(name, next(self.values))
            case "keep code":
                name = project.main
                project.write(name, next(self.values))
                self.options.append("--keep-code")
            case "reevaluate" if not project.has_custom_trainer:
                project.reevaluate(temperature=choose([0.5, 1.5]))
        if action not in (*HARMLESS, "reevaluate"):
            self.edited.add(name)

    def submit(self):
        project, choose = self.project, self.random.choice
        action = choose(["variant", "variant", "seed", "name"] + ["retrain", "longer"] * (not self.is_careful))
        if action == "variant" or len(project.variants) == 1:
            project.variants.append("abcd"[len(project.variants)])
        if action == "seed":
            project.seeds.append(len(project.seeds))
        elif action == "name" and not self.options:
            project.name += "2"
        elif action == "retrain":
            self.options += ["--retrain", "--seeds", "0"]
        elif action == "longer":
            project.settings["trainer.steps"] += 1
        printed = project.submit(*self.options, codes=(0, 1, 2))
        print(action, self.options, printed)
        if "error:" in printed or "failed" in printed:  # the edit is named, or the accepted file's trials are retired
            assert not self.is_careful
            self.edited |= {UNUSED} & set(self.options)
            project.submit()
        self.options = []
        return printed


def check_comparisons(project, edited):
    """Returns the number of comparisons in which the variants differ."""
    used = {row.trial_id: project.read_used_values(row) for row in project.rows() if row.state == "done"}
    rows = project.rows()
    num_different = 0
    for comparison in project.compare():
        trials = [used[row.trial_id] for row in rows if row.variant in ("a", comparison["of"]) and row.trial_id in used]
        causes = {name for name in project.inputs if len({trial[name] for trial in trials}) > 1}
        lines = " ".join(project.select_lines(comparison))
        named = {name for name in (*project.inputs, UNUSED) if name in lines}
        assert causes <= named, "a cause is not named"
        assert named <= edited, "a harmless edit is named"
        assert bool(lines) == bool(named), "a file of notes or outputs is named"
        assert edited or not project.find_origin_failure(comparison), "a harmless edit costs the verdict"
        if comparison["difference"] and comparison["n_of"] == comparison["n_against"]:
            num_different += 1
            failed = [condition["name"] for condition in comparison["conditions"] if condition["state"] == "fails"]
            assert {"same origin", "same measure"} & set(failed), "equal variants that differ are tested"
            assert comparison["verdict"] == "untested"
    return num_different


def play(folder, monkeypatch, seed):
    project = Project(folder, monkeypatch, has_custom_trainer=seed % 2 == 1, has_git=seed % 5 != 4)
    project.variants, project.seeds = ["a"], [0, 1, 2]
    project.submit()
    user, num_different = User(project, seed), 0
    for _ in range(NUM_ROUNDS):
        for _ in range(user.random.randint(1, 3)):
            user.edit()
        printed = user.submit()
        num_different += check_comparisons(project, user.edited)
        if user.is_careful:
            assert "another version" not in printed
            assert "train again" not in printed
            num_trials = len(project.variants) * len(project.seeds)
            assert project.count_trainings() == num_trials or project.name != "week", "trained again"
    return num_different


@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "8"))))
def test_equal_variants_never_get_a_verdict_from_an_edit(tmp_path, monkeypatch, record_property, seed):
    record_property("different", play(tmp_path, monkeypatch, seed))


@pytest.mark.parametrize("first_seed", [0, 1], ids=["minrl", "custom"])
@pytest.mark.release
def test_the_sequences_notice_a_record_without_files(tmp_path, monkeypatch, first_seed):
    monkeypatch.setattr("minrl.trainer.recording.origin_recorder.list_loaded_files", dict)
    monkeypatch.setattr("minrl.trainer.recording.project_listing.ProjectListing.read_files", lambda self, stamps: {})

    def play_many():
        for seed in range(first_seed, 20, 2):
            play(tmp_path / str(seed), monkeypatch, seed)

    with pytest.raises(AssertionError, match="a cause is not named"):
        play_many()
