"""`minrl init`, and the same changes on the command line of `minrl sweep`."""

from dataclasses import replace

import pytest

import minrl as library
from minrl.config.compose import compose
from minrl.config.preset_files import list_presets
from minrl.records.plan import read_plan
from minrl.sweeps.file.changes import SweepChanges, apply_sweep_changes
from minrl.sweeps.file.spec import find_sweep_file, list_built_in_sweeps, load_spec
from minrl.sweeps.file.writing import format_commented_sweep, write_new_sweep_file
from minrl.sweeps.planning.main_settings import MAIN_SETTINGS, describe_main_settings
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.trainers.custom.command_trainer import CommandTrainer


@pytest.fixture(autouse=True)
def without_the_hub(monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)


@pytest.mark.parametrize("name", list_built_in_sweeps())
def test_each_built_in_sweep_is_written_as_it_is(name, tmp_path):
    original = load_spec(find_sweep_file(name))
    spec, notes = apply_sweep_changes(original, SweepChanges(seeds="3-4"))
    write_new_sweep_file(tmp_path / "copy.yaml", format_commented_sweep(original, spec, notes), original)
    copy = load_spec(tmp_path / "copy.yaml")
    assert replace(copy, source="", trainer=None) == replace(original, seeds=(3, 4), source="", trainer=None)
    if has_command := isinstance(original.trainer, CommandTrainer):
        assert copy.trainer.program.command == original.trainer.program.command
    has_code = has_command or name in ("gallery", "remedies", "my_method")
    assert any(tmp_path.glob("*.py")) == has_code


def test_the_paper_on_gpus_has_three_seeds_a_cost_and_overwrites_nothing(minrl, tmp_path):
    code, printed = minrl("init", "paper", "--scale", "paper_24gb")
    assert code == 0, printed
    assert "GPU-hours" in printed
    assert "minrl data prepare paper.yaml" in printed
    spec = load_spec(tmp_path / "paper.yaml")
    assert (spec.scale, spec.seeds) == ("paper_24gb", (0, 1, 2))
    ablations = [load_spec(find_sweep_file(name)) for name in ("paper_ablation", "positive_only", "normalization")]
    assert spec.variants == {label: own for each in ablations for label, own in each.variants.items()}
    assert minrl("init", "paper", "--seeds", "0")[0] == 2
    assert load_spec(tmp_path / "paper.yaml") == spec


def test_the_sweep_paper_has_the_runs_for_all_of_its_claims(minrl):
    code, printed = minrl("claims", "--check", "paper")
    assert code == 0, printed
    assert "110 different trials" in printed


def test_rescaling_drops_and_reports_what_does_not_fit():
    table = load_spec(find_sweep_file("table1"))
    with_muon = replace(table, variants={**table.variants, "muon": ("optim.optimizer=muon",)})
    spec, notes = apply_sweep_changes(with_muon, SweepChanges(scale="paper_qwen_7b"))
    assert list(spec.variants) == list(table.variants)
    assert len(notes) == 1
    spec, notes = apply_sweep_changes(load_spec(find_sweep_file("demo")), SweepChanges(settings=("scale=one_gpu",)))
    assert spec.overrides == ("algorithm.loss_agg_mode=token_mean", "task=paper_math")
    assert "optim.lr" in notes[0]


def test_a_setting_keeps_its_backslashes_and_line_ends(tmp_path):
    setting = "task.params.instruction='\nPut it in \\boxed{}: # now, \"é\"'"
    file = library.init("paper", setting, scale="one_gpu", variants="grpo", out=tmp_path / "mine.yaml")
    spec = load_spec(file)
    assert (spec.name, spec.overrides[-1], list(spec.variants)) == ("mine", setting, ["grpo"])


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["papr"], "'paper'"),
        (["paper", "--scale", "paper_qwen_7"], "paper_qwen_7b"),
        (["paper", "--variants", "grpo,rafft"], "'raft'"),
        (["paper", "--seeds", "three"], "three"),
        (["paper", "seed=1"], "--seeds"),
        (["paper", "trainer.step=1"], "trainer.steps"),
        (["paper", "--out", "paper.txt"], ".yaml"),
        (["trl_normalization", "--scale", "one_gpu"], "custom trainer"),
    ],
)
def test_a_mistake_writes_nothing(minrl, tmp_path, arguments, cause):
    code, printed = minrl("init", *arguments)
    assert code == 2
    assert cause in printed
    assert list(tmp_path.iterdir()) == []


def test_a_sweep_that_the_command_line_has_changed_can_be_named_later(minrl, write_spec, recorded_here, tmp_path):
    changes = [str(write_spec()), "trainer.steps=2", "--seeds", "4,5", "--variants", "raft", "--offline"]
    assert minrl("sweep", *changes, "--dry-run")[0] == 0
    assert [file.name for file in tmp_path.iterdir()] == ["small.yaml"]
    assert minrl("sweep", *changes)[0] == 0
    plan = read_plan(recorded_here / "small")
    assert [(it["variant"], it["seed"], it["steps"]) for it in plan["trials"]] == [("raft", 4, 2), ("raft", 5, 2)]
    assert "0 to run" in minrl("sweep", plan["file"], "--dry-run")[1]


def test_a_setting_of_the_command_line_is_not_reported_as_left_out():
    changes = SweepChanges(scale="smollm2_135m", settings=("trainer.steps=3",))
    spec, [note] = apply_sweep_changes(load_spec(find_sweep_file("demo")), changes)
    assert spec.overrides == ("algorithm.loss_agg_mode=token_mean", "trainer.steps=3")
    assert "optim.lr" in note
    assert "trainer.steps" not in note


@pytest.mark.parametrize(
    ("name", "scale"), [*(("demo", scale) for scale in list_presets("scale")), ("lora", None), ("group_size", None)]
)
def test_the_file_shows_the_main_settings_with_their_true_values(name, scale, tmp_path):
    original = load_spec(find_sweep_file(name))
    spec, notes = apply_sweep_changes(original, SweepChanges(scale=scale, seeds="0"))
    trials = expand_to_trials(spec, missing=[])
    text = format_commented_sweep(original, spec, notes, describe_main_settings(spec, trials))
    assert [key for key in MAIN_SETTINGS if key not in text] in ([], ["model.path"])
    assert "model.path" in text or "toy" in text
    file = tmp_path / "mine.yaml"
    file.write_text(text)
    assert load_spec(file).overrides == spec.overrides
    file.write_text(text.replace("  # - ", "  - "))
    activated = load_spec(file)
    assert len(activated.overrides) > len(spec.overrides)
    assert [trial.config for trial in expand_to_trials(activated, missing=[])] == [trial.config for trial in trials]


@pytest.mark.parametrize(("name", "is_generated"), [("demo", True), ("word_problems", True), ("real_model", False)])
def test_a_data_file_replaces_the_task_of_a_built_in_sweep(name, is_generated):
    changes = SweepChanges(settings=("model=smollm2_135m", "task.params.train=mine.jsonl"))
    spec, notes = apply_sweep_changes(load_spec(find_sweep_file(name)), changes)
    assert compose([f"scale={spec.scale}", *spec.overrides]).task.params["train"] == "mine.jsonl"
    assert bool(notes) == is_generated
    assert compose([f"scale={spec.scale}", *spec.overrides]).rollout.max_response_length == 512
