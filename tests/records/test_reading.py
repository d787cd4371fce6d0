"""Settings that custom code reads, and imports that choose what runs, belong to the experiment."""

import pytest

from minrl.config.compose import compose
from minrl.config.trunks import embed_trunk_configs
from minrl.sweeps.file.spec import SPECS_DIR
from minrl.trainer.recording.input_hashes import clear_hash_caches
from minrl.trainer.recording.recipes import build_recipe
from tests.ids import compute_ids, is_same_experiment

CODE = """
def total(settings):
    return settings.trainer.steps

def by_helper(step):
    return total(step.config)

def by_text(step):
    return vars(step.config.trainer)["steps"]

def other_setting(step):
    step.state["steps"] = step.config.trainer.updates_per_step

def fading(completions, **more):
    return [1 / more["trainer_state"].max_steps]

def counting(completions, trainer_state):
    return [trainer_state.global_step]
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mine.py").write_text(CODE)
    (tmp_path / "ideas.py").write_text((SPECS_DIR / "ideas.py").read_text())


@pytest.mark.parametrize(
    ("setting", "continues"),
    [
        ("algorithm.step=ideas.py:clip_schedule", False),
        ("algorithm.step=ideas.py:replay", True),
        ("algorithm.step=mine.py:by_helper", False),
        ("algorithm.step=mine.py:by_text", False),
        ("algorithm.step=mine.py:other_setting", True),
        ("task.reward=mine.py:fading", False),
        ("task.reward=mine.py:counting", True),
    ],
)
def test_more_steps_continue_a_trial_unless_its_code_reads_their_number(setting, continues):
    pilot = compose([setting, "trainer.steps=2"])
    assert is_same_experiment(pilot, compose([setting, "trainer.steps=4"])) is continues
    assert is_same_experiment(pilot, compose([setting, "trainer.steps=2", "trainer.checkpoint_every=1"]))


def test_the_schedule_of_a_trunk_counts_for_its_fork():
    def fork(steps):
        trunk = compose(["algorithm.step=ideas.py:clip_schedule", steps])
        return embed_trunk_configs(compose(["trainer.start_from=trunk@2", steps]), lambda label: trunk)

    assert not is_same_experiment(fork("trainer.steps=4"), fork("trainer.steps=8"))


@pytest.mark.parametrize(
    "text",
    [
        "from first import {} as reward",
        "from first import *\nfrom first import {} as reward",
        "import first, second\nimport {} as chosen\ndef reward(response):\n    return chosen.first(response)",
        "def reward(response):\n    from first import {} as f\n    return f(response)\nfrom first import first as f",
        "import between\ndef reward(response):\n    return between.chosen(response)",
    ],
)
def test_an_import_that_chooses_other_code_changes_the_id(text, tmp_path):
    for number, name in enumerate(("first", "second")):
        (tmp_path / f"{name}.py").write_text(f"def first(response): return {number}\ndef second(response): return 2")
    ids = set()
    for name in ("first", "second"):
        (tmp_path / "mine.py").write_text(text.format(name))
        (tmp_path / "between.py").write_text(f"from first import {name} as chosen")
        clear_hash_caches()
        ids.add(compute_ids(compose(["task.reward=mine.py:reward"])).trial)
    assert len(ids) == 2


def test_ordinary_imports_add_nothing_to_the_id(tmp_path):
    (tmp_path / "usual.py").write_text(
        "import os\nimport numpy as np\nfrom math import exp, log\nfrom ideas import flat\n"
        "def method(step):\n    step.log(size=exp(np.size(flat(step.sample()))))"
    )
    assert list(build_recipe(compose(["algorithm.step=usual.py:method"])).inputs) == ["module usual.py"]
