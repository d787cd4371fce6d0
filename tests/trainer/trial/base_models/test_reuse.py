"""A toy base model is trained only once, also if tasks differ in what its training does not read."""

from minrl.trainer.trial.base_models.ensure import ensure_base_model

SHORT = ("model.base.skill_steps=6", "model.base.habit_steps=2")


def made(config, bases):
    """The files of the base model, and whether it had to be trained."""
    steps = []
    folder = ensure_base_model(config, bases, lambda *step: steps.append(step))
    return folder, bool(steps)


def contents(folder):
    return {file.name: file.read_bytes() for file in folder.iterdir()}


def test_a_copy_has_the_files_that_training_would_write(tiny_config, tmp_path):
    first, _ = made(tiny_config(*SHORT), tmp_path / "shared")
    other = tiny_config(*SHORT, "task.params.heldout_problems=8", "task.params.levels.far2.share=5")
    copied, was_trained = made(other, tmp_path / "shared")
    assert copied != first
    assert not was_trained
    assert contents(copied) == contents(made(other, tmp_path / "alone")[0])


def test_other_demonstrations_another_seed_or_a_damaged_twin_are_trained(tiny_config, tmp_path):
    first, _ = made(tiny_config(*SHORT), tmp_path)
    for setting in ("task.params.levels.one.high=120", "model.base_seed=1", "model.base.lr=0.02"):
        assert made(tiny_config(*SHORT, setting), tmp_path)[1], setting
    (first / "model.safetensors").write_bytes(b"damaged")
    assert made(tiny_config(*SHORT, "task.params.heldout_problems=8"), tmp_path)[1]
