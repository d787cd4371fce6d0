"""The miniature of `paper_qwen_7b` as a sweep: Ray Tune, ZeRO-3 in bfloat16 on two ranks, vLLM and MLflow."""

import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pytest
import torch
import yaml

from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.records.directory import TrialRecord
from minrl.records.tracking.store import connect_to_mlflow
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.trainer.models.weight_files import read_meta_tensors, read_tensors
from minrl.trainer.trial.forecast.recomputation import fit_to_planned_gpu
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from tests.command import Started
from tests.conftest import Minrl
from tests.miniature.model import write_miniature_model
from tests.small_model import write_copies
from tests.sweeps.conftest import start_minrl

pytestmark = [
    pytest.mark.release,
    pytest.mark.long,
    pytest.mark.vllm,
    pytest.mark.deepspeed,
    pytest.mark.timeout(2400),
]

LAYERS = 4
FEWER_TOKENS = 16
STEPS = 5
SMALLER = f"""model.path=model engine.ranks=2 engine.threads=1 engine.dtype=bfloat16 rollout.sleep=false
resources.gpus=0 resources.cpus=1 resources.accelerator=null task.params.processes=1 task.reward=reward.py:reward
rollout.prompts_per_step=10 rollout.score_problems=2 rollout.max_prompt_length=256 rollout.max_response_length=12
trainer.steps={STEPS} trainer.checkpoint_every=2 optim.lr=1e-3
evaluation.every=2 evaluation.problems=6 evaluation.record_problems=2 evaluation.score_problems=2
evaluation.final_k=8"""
# A random model solves nothing, so half of the responses count as correct. The file `hold` stops a trial in step 4.
REWARD = """
import os, sys, time

def reward(completions, completion_ids, trainer_state, **_):
    with open("{hold}.steps", "a") as file:
        print(trainer_state.global_step, "tests.miniature.scaling" in sys.modules, file=file)
    while trainer_state.global_step == 3 and os.path.exists("{hold}"):
        time.sleep(0.1)
    return [ids[0] % 2 for ids in completion_ids]
"""


def write_miniature_sweep(folder: Path, minrl: Minrl, hold: Path) -> None:
    """The file that `minrl init` writes for the real model, with smaller sizes in the same proportions."""
    write_miniature_model(folder / "model", LAYERS)
    write_copies(folder / "copies")
    (folder / "reward.py").write_text(REWARD.format(hold=hold))
    result = minrl("init", "paper", "--scale", "paper_qwen_7b", "--variants", "grpo", "--seeds", "0")
    assert result.returncode == 0, result.stderr
    spec = yaml.safe_load((folder / "paper.yaml").read_text())
    real = fit_to_planned_gpu(compose([f"scale={spec['scale']}", *spec["overrides"], "algorithm=grpo"]))
    assert (real.engine.zero_stage, real.rollout.backend.name) == (3, "vllm")
    smaller = [
        *SMALLER.split(),
        f"engine.stored_layers={real.engine.stored_layers * LAYERS // read_decoder_shape(real.model).num_layers}",
        f"engine.micro_batch_tokens={real.engine.micro_batch_tokens // FEWER_TOKENS}",
        f"engine.logit_chunk_tokens={real.engine.logit_chunk_tokens // FEWER_TOKENS}",
    ]
    overrides = dict(setting.split("=", 1) for setting in (*spec["overrides"], *smaller))
    spec["overrides"] = [f"{key}={value}" for key, value in overrides.items()]
    (folder / "paper.yaml").write_text(yaml.safe_dump(spec))
    result = minrl("data", "prepare", "paper.yaml", "--source", "copies")
    assert result.returncode == 0, result.stderr


@contextmanager
def run_sweep(folder: Path, runs: str) -> Iterator[Started]:
    """Kills the sweep's processes at the end of the block."""
    process = start_minrl(["sweep", "paper.yaml", "--runs-dir", runs], folder)
    try:
        yield process
    finally:
        # Ray's workers have their own process groups, so they would outlive the driver for a moment.
        descendants = psutil.Process(process.pid).children(recursive=True) if process.running() else []
        process.send(signal.SIGKILL)
        for descendant in descendants:
            with suppress(psutil.NoSuchProcess):
                descendant.kill()
        process.wait()


def finish_sweep(folder: Path, runs: str) -> TrialRecord:
    with run_sweep(folder, runs) as process:
        printed, _ = process.communicate(timeout=1200)
    assert process.returncode == 0, printed
    [row] = read_ledger(folder / runs / "paper")
    assert row.state is TrialState.done, printed
    return TrialRecord(row.path)


def read_policy(folder: Path) -> dict[str, torch.Tensor]:
    return read_tensors(folder, set(read_meta_tensors(folder)))


def read_numbers(record: TrialRecord) -> list[tuple[int, dict[str, float]]]:
    return [
        (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
        for line in record.metric_lines()
    ]


def test_a_killed_sweep_resumes_to_the_weights_of_an_undisturbed_one(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, minrl: Minrl, initialised_database: Path
) -> None:
    hold = tmp_path_factory.mktemp("signals") / "hold"
    write_miniature_sweep(tmp_path, minrl, hold)
    for name in ("killed", "undisturbed"):
        (tmp_path / name).mkdir()
        shutil.copy(initialised_database, tmp_path / name / "mlflow.db")

    hold.touch()
    with run_sweep(tmp_path, "killed") as process:
        sweep = tmp_path / "killed" / "paper"
        while not (any(sweep.rglob("checkpoints/step_2")) and read_ledger(sweep)[0].step == 3):  # or pytest ends it
            assert process.running(), process.communicate()[0]
            time.sleep(0.2)
    hold.unlink()
    hold.with_suffix(".steps").unlink()
    resumed = finish_sweep(tmp_path, "killed")
    graded = set(hold.with_suffix(".steps").read_text().splitlines())
    assert {"2 True", "3 True", "4 True"} <= graded, "it resumes from step 2, with scaled thresholds"
    assert "1 True" not in graded
    undisturbed = finish_sweep(tmp_path, "undisturbed")

    policy = read_policy(resumed.path / "policy")
    torch.testing.assert_close(policy, read_policy(undisturbed.path / "policy"), rtol=0, atol=0)
    base = read_policy(tmp_path / "model")["lm_head.weight"]
    assert not torch.equal(policy["lm_head.weight"], base.bfloat16())
    assert read_numbers(resumed) == read_numbers(undisturbed)

    client = connect_to_mlflow(default_tracking_uri(tmp_path / "killed"))
    runs = client.search_runs([experiment.experiment_id for experiment in client.search_experiments()])
    [run] = [run for run in runs if keys.ACTOR_GRAD_NORM in run.data.metrics]
    assert run.info.status == "FINISHED"
    for key, steps in ((keys.ACTOR_GRAD_NORM, [1, 2, 3, 4, 5]), ("val/all/average_at_4", [0, 2, 4, 5])):
        assert sorted(point.step for point in client.get_metric_history(run.info.run_id, key)) == steps
