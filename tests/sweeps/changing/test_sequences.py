"""After any sequence of edits, submissions, stops and kills, a study equals a fresh run of its final file.

MINRL_TEST_SEQUENCES sets the number of sequences.
"""

import copy
import os
import random
from contextlib import suppress

import pytest

from minrl.records.directory import TrialRecord
from tests.sweeps.changing.cheap_trainer import ACCURACY, Killed, Study, compute_accuracy

NUM_ACTIONS = 8
EDITED = ("ideas", "variants", "seeds", "settings")


class User:
    def __init__(self, study, seed):
        self.study, self.random = study, random.Random(seed)
        self.versions = []
        self.actions_left = NUM_ACTIONS

    def edit(self):
        study, choose = self.study, self.random.choice
        self.versions.append(copy.deepcopy({name: getattr(study, name) for name in EDITED}))
        label = choose(sorted(study.variants))
        new_label = choose([name for name in "abcd" if name not in study.variants])
        match choose(["seeds", "variant", "rename", "code", "rate", "memory", "steps", "steps", "undo", "undo"]):
            case "seeds":
                study.seeds = choose([[0], [0, 1], [1, 2]])
            case "variant" if len(study.variants) > 2:
                del study.variants[label]
            case "variant":
                study.ideas.setdefault("third", 3)
                [study.variants[new_label]] = set(study.ideas) - set(study.variants.values())
            case "rename":
                study.variants[new_label] = study.variants.pop(label)
            case "code":
                study.ideas[study.variants[label]] *= -1
            case "rate":
                study.settings["optim.lr"] = choose([0.1, 0.2])
            case "memory":
                study.settings["engine.micro_batch_tokens"] = choose([1024, 2048])
            case "steps":
                study.settings["trainer.steps"] = choose([2, 3, 4])
            case "undo":
                vars(study).update(copy.deepcopy(choose(self.versions)))
        study.save()

    def act(self):
        self.actions_left -= 1
        study, choose = self.study, self.random.choice
        action = choose(["submit"] * 4 + ["edit", "mistake"] + ["stop", "kill"] * study.is_running)
        if action in ("submit", "edit"):
            self.edit()
        print(action, "while running" * study.is_running, [getattr(study, name) for name in EDITED])
        if action == "submit":
            seed, label = str(choose(study.seeds)), choose(sorted(study.variants))
            options = choose([[], [], [], ["--seeds", seed], ["--variants", label], ["--keep-code"]])
            print(options, study.submit(*options, codes=(0, 143)))
        elif action == "mistake":
            study.submit("optim.no_such_setting=1", codes=(2,))
        elif action == "stop":
            study.minrl("stop", "week")
        elif action == "kill":
            raise Killed

    def act_sometimes(self, job):
        if self.actions_left > 0 and self.random.random() < 0.3:
            self.act()


def select_numbers(comparisons):
    """Without the ids of runs, which depend on the order of the edits."""
    return [{key: value for key, value in row.items() if not isinstance(value, list | dict)} for row in comparisons]


def play(study, seed):
    user = User(study, seed)
    study.between_steps = user.act_sometimes
    while user.actions_left > 0:
        with suppress(Killed):
            user.act()
    print(study.submit("--no-keep-code"))
    assert len(study.finished) == len(set(study.finished)), "trained twice"
    records = [TrialRecord(file.parent) for file in study.sweep_dir.rglob("status.json")]
    ends = {record.metric_lines()[-1].metrics[ACCURACY] for record in records if record.status().state == "done"}
    assert set(map(compute_accuracy, study.finished)) <= ends, "lost"
    study.submit("--runs-dir", "fresh")
    expected = select_numbers(study.compare("fresh"))
    assert expected[0]["n_of"] == len(study.seeds)
    assert select_numbers(study.compare()) == expected


@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "4"))))
def test_a_changed_study_equals_a_fresh_run(tmp_path, monkeypatch, seed):
    play(Study(tmp_path, monkeypatch), seed)


@pytest.mark.release
def test_the_sequences_notice_a_sweep_that_forgets_retired_trials(tmp_path, monkeypatch):
    monkeypatch.setattr("minrl.sweeps.planning.history.list_trial_folders", lambda folder: [])

    def play_many():
        for seed in range(20):
            (tmp_path / str(seed)).mkdir()
            play(Study(tmp_path / str(seed), monkeypatch), seed)

    with pytest.raises(AssertionError, match="trained twice"):
        play_many()
