"""Each family goes the whole way: dry run, rehearsal, sweep, resume, another seed, and reload.

The manual's table of families comes from `tests.model_families.FAMILIES`.
"""

import pytest

from minrl.records.directory import LifecycleState, TrialRecord
from tests.extras.rehearsal.test_rehearsal import in_this_process  # noqa: F401
from tests.model_families import FAMILIES, load_as_user, load_declared_class, logprob_gap, write_family
from tests.small_model import small_settings, sums, write_rows

pytestmark = pytest.mark.long
# A random model solves nothing, and equal rewards would give no gradient.
REWARD = "def reward(response, answer):\n    return sum(map(ord, response)) % 2 == 0\n"


@pytest.mark.usefixtures("in_this_process", "store_of_runs")
@pytest.mark.parametrize("rank", [0, 4])
@pytest.mark.parametrize("name", FAMILIES)
def test_a_model_family_works_end_to_end(name, rank, minrl, write_spec, trained_here, tmp_path, monkeypatch):
    family = FAMILIES[name]
    base = write_family(family, tmp_path / "model")
    (tmp_path / "parity.py").write_text(REWARD)
    settings = small_settings(base, write_rows(tmp_path / "mine.jsonl", sums(range(60))))
    settings += [f"model.lora_rank={rank}", "rollout=transformers", "task.reward=parity.py:reward", "optim.lr=1e-3"]
    settings += ["rollout.max_response_length=6", "rollout.n=3", "trainer.checkpoint_every=1"]
    variants = {"grpo": ["algorithm=grpo"]}

    def succeed(*arguments):
        exit_code, printed = minrl(*arguments)
        assert exit_code == 0, printed
        assert "continues without it" not in printed
        return printed

    for_gpu = write_spec(scale="one_gpu", overrides=[*settings, "rollout.sleep=false"], variants=variants)
    assert "GiB" in succeed("sweep", str(for_gpu), "--dry-run", "--details", "--machine", "1xH100")
    file = str(write_spec(overrides=settings, variants=variants, retries=0))
    succeed("sweep", file, "--dry-run", "--details")
    succeed("sweep", file, "--rehearse", "--offline")
    with monkeypatch.context() as interruption:
        stop_after_first_step(interruption)
        minrl("sweep", file)
    [trial] = map(TrialRecord, trained_here.glob("small/grpo-seed0-*"))
    assert trial.status().state is not LifecycleState.done
    assert list(trial.path.glob("checkpoints/*1"))
    succeed("sweep", file)
    succeed("sweep", file, "--add-seeds", "1")
    succeed("train", *settings, "algorithm=grpo")

    [uninterrupted] = trained_here.glob("single/*/policy")
    [other_seed] = trained_here.glob("small/grpo-seed1-*/policy")
    policy, original = load_as_user(family, trial.path / "policy"), load_as_user(family, base)
    assert logprob_gap(policy, load_as_user(family, uninterrupted)) == 0
    assert logprob_gap(policy, load_as_user(family, other_seed)) > 1e-3
    assert logprob_gap(policy, original) > 1e-3
    if rank:
        from peft import PeftModel

        adapted = PeftModel.from_pretrained(load_declared_class(base), trial.path / "policy" / "adapter")
        assert logprob_gap(policy, adapted) < 1e-4
    succeed("evaluate", str(trial.path), "--k", "1")


def stop_after_first_step(monkeypatch):
    from minrl.trainer.trial.checkpoints import CheckpointSaver

    after_step = CheckpointSaver.save_if_due

    def save_and_fail(saver, progress):
        after_step(saver, progress)
        if progress.step == 1:
            raise OSError("the machine is gone")

    monkeypatch.setattr(CheckpointSaver, "save_if_due", save_and_fail)
