"""No setting wins without learning. Each setting of the schema is changed in a real trial whose weights cannot move."""

import sys
from enum import Enum
from functools import reduce
from typing import get_args, get_type_hints

import pytest
import yaml

from minrl import ConfigError, open_study
from minrl.analysis.compare.notes import NoteKind
from minrl.config.compose import compose, flatten_config
from minrl.records.plan import write_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.evaluation_mismatches import describe_evaluation_mismatches
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from minrl.trainer.trial.run import run_trial

# Whether a response is correct depends on its temperature, top-p and length, and on the problem.
CODE = """
def varied(prompts, completions, **others):
    return [float(len(set(text)) > 2 + len(prompt) % 2) for prompt, text in zip(prompts, completions)]

def lenient(prompts, completions, **others):
    return [float(len(set(text)) > 1) for text in completions]

def step(step):
    step.update(step.assign(step.sample()))
"""
FROZEN = [
    "optim.lr=1e-14", "trainer.steps=2", "trainer.updates_per_step=1", "rollout.prompts_per_step=2", "rollout.n=2",
    "rollout.max_response_length=4", "evaluation.problems=16", "evaluation.k=4", "evaluation.final_k=8",
    "evaluation.average_power=null", "evaluation.record_problems=1", "task.params.train_problems=64",
    "task.params.heldout_problems=16", "task.reward=frozen_code.py:varied", "model.hidden_size=16",
    "model.intermediate_size=16", "model.num_layers=1", "model.num_heads=2", "model.base.skill_steps=4",
    "model.base.skill_loss=0", "model.base.habit_steps=2", "model.base.batch_size=4", "model.base.warmup_steps=1",
    "model.base.threads=1",
]  # fmt: skip
INHERITED = ["evaluation.temperature=null", "evaluation.max_response_length=null"]  # each variant's own values
# Values that no rule can invent. All others follow from the setting's type.
VALUES = {
    "algorithm.step": ["frozen_code:step"],
    "algorithm.loss": ["trainer.algorithm.methods.cispo:loss"],
    "algorithm.advantage": ["trainer.algorithm.methods.opo:advantages"],
    "optim.optimizer": ["sgd"],
    "task.reward": ["frozen_code.py:lenient"],
    "task.reward_weights": ["[0.5]"],
    "task.correct_by": ["frozen_code.py:lenient"],
    "rollout.backend": ["transformers"],
    "engine.dtype": ["bfloat16"],
}
PRESETS = ("reinforce", "grpo", "ppo", "dpo", "dapo")  # some settings are valid only with one of them
ONLY_WITH = {
    "algorithm.positive_weight": ["algorithm.reward=weighted"],
    "algorithm.zero_variance_weight": ["algorithm.reward=pm1"],
    "task.reward_weights": ["task.correct_from=1"],
}
# These need another machine, program, model or task. `test_measured.py` changes them in recorded runs. Runs with
# `evaluation.tuning` are never compared.
NOT_TRAINED = (
    "seed", "scale", "program.", "resources.", "tracking.", "engine.backend", "engine.ranks", "engine.zero_stage",
    "engine.offload", "rollout.sleep", "model.path", "model.sft.", "task.name", "trainer.trunks",
    "trainer.start_from", "task.params.levels.sum3", "task.params.levels.sum4", "task.params.levels.far",
    "engine.fused", "evaluation.tuning", "task.tool", "task.max_turns", "evaluation.max_turns",
    "task.stops", "task.environment", "task.prompt_in_solution_str", "model.chat_template",
)  # fmt: skip


def other_values(config, setting, value):
    if setting in VALUES:
        return VALUES[setting]
    *sections, name = setting.split(".")
    kind = type(value) if "params" in sections else get_type_hints(type(reduce(getattr, sections, config)))[name]
    kind = next(iter(get_args(kind)), kind)
    if kind is bool:
        return [not value]
    if issubclass(kind, Enum):
        return [each.value for each in kind if each.value != value]
    if kind is int:
        return [2 * value, value // 2, value - 1] if value else [2, 1, 128]
    return [value / 2, 2 * value] if value else [0.5, 2.0]


def variant_for(config, setting, value):
    """The first valid overrides that change this setting; None if there are none."""
    for preset in PRESETS if setting.startswith("algorithm.") else PRESETS[:1]:
        for other in other_values(config, setting, value):
            overrides = [f"algorithm={preset}", f"{setting}={other}", *ONLY_WITH.get(setting, [])]
            try:
                compose([*FROZEN, *overrides])
            except ConfigError:
                continue
            return overrides
    return None


@pytest.fixture
def plan(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "frozen_code.py").write_text(CODE)

    def planned(name, variants, seeds=(0,), overrides=()):
        variants = {"usual": ["algorithm=reinforce"], **variants}
        content = {
            "name": name,
            "seeds": [*seeds],
            "overrides": [*FROZEN, *INHERITED, *overrides],
            "variants": variants,
        }
        (tmp_path / f"{name}.yaml").write_text(yaml.safe_dump(content))
        spec = load_spec(tmp_path / f"{name}.yaml")
        return spec, expand_to_trials(spec)

    yield planned
    sys.modules.pop("frozen_code", None)  # the next test has it in another folder


def trained(spec, trials, runs):
    (runs / spec.name).mkdir(parents=True)
    write_plan(runs / spec.name, build_plan(spec, trials, RESULTS_VERSION))
    for trial in trials:
        *_, status = run_trial(trial.config, trial.identity, runs / spec.name / trial.directory, runs / ".bases", None)
        assert status.state == "done", trial.directory
    return open_study(spec.name, runs)


@pytest.mark.long
def test_no_setting_wins_without_learning(plan, tmp_path):
    config = compose(FROZEN)
    settings = {name: value for name, value in flatten_config(config).items() if not name.startswith(NOT_TRAINED)}
    variants = {name: variant_for(config, name, value) for name, value in settings.items()}
    assert [name for name, overrides in variants.items() if overrides is None] == [], "add a valid value to VALUES"
    for number, overrides in enumerate(variants.values()):
        overrides.insert(
            1, f"optim.lr=1.{number:03}1e-14"
        )  # some settings are not in a trial's id, and ids must differ

    # A trial is repeatable. So one seed shows which settings change the score at all.
    study, in_doubt = trained(*plan("once", variants), tmp_path / "runs"), {}
    for name, overrides in variants.items():
        difference = study.compare(name, "usual")
        has_other_model = any(note.kind is NoteKind.before_training for note in difference.notes)
        if (
            difference.effect != 0
            and difference.failure is None
            and not (has_other_model and name.startswith("model."))
        ):
            in_doubt[name] = overrides
    assert study.compare("rollout.temperature", "usual").effect != 0

    table = trained(*plan("repeated", in_doubt, range(4)), tmp_path / "runs").table("usual").frame
    held_out = table[table["endpoint"] == "final held-out accuracy"]
    assert set(held_out["of"]) == set(in_doubt)
    assert not held_out["significant"].any(), held_out[["of", "effect", "p", "notes"]].to_string()


@pytest.mark.parametrize(
    ("change", "remedy"),
    [
        ("rollout.temperature=0.6", "evaluation.temperature=1"),
        ("rollout.max_response_length=8", "evaluation.max_response_length=4"),
    ],
)
def test_a_sweep_names_the_setting_that_evaluates_all_alike(plan, tmp_path, change, remedy):
    [warning] = describe_evaluation_mismatches(plan("unlike", {"new": [change]})[1])
    assert remedy in warning
    spec, trials = plan("alike", {"new": [change]}, overrides=[remedy])
    assert [*describe_evaluation_mismatches(trials)] == []
    difference = trained(spec, trials, tmp_path / "runs").compare("new", "usual")
    assert (difference.effect, difference.failure) == (0, None)


def test_variants_with_the_same_runs_are_named(plan, tmp_path):
    variants = {"same": ["algorithm=reinforce", "algorithm.step=frozen_code:step"], "other": ["algorithm=grpo"]}
    study = trained(*plan("learning", variants, overrides=["optim.lr=1e-3"]), tmp_path / "runs")
    assert [note.kind for note in study.compare("same", "usual").notes] == [NoteKind.identical]
    assert study.compare("other", "usual").notes == ()
