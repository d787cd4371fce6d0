"""Checks that an update is the same in minrl and TRL, on responses from minrl's sampler.

The same mini-batch is used several times, so that ratios, clipping and KL terms matter from the second update on. Later
losses also depend on the optimizer's earlier updates. Gradients are compared only for the first update: Adam's first
step turns a rounding error in a gradient near zero into a full step, which changes all later gradients.
"""

import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from benchmarks.peer.ours import compose_workload_config
from benchmarks.peer.turns import ROOT, build_subprocess_env
from benchmarks.peer.work import StepWorkload, read_workload
from minrl.core import keys
from minrl.core.rollout import Group
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import split_into_mini_batches
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.trial.build import build_components

UPDATES = 3
TOLERANCE = 1e-5


@dataclass(frozen=True)
class Same:
    """The differences between both programs.

    loss: the largest difference over all updates. norm: the relative difference of the first gradients' norms.
    largest_loss: the largest loss of minrl, for comparison with `loss`.
    """

    loss: float
    norm: float
    largest_loss: float

    @property
    def holds(self) -> bool:
        return self.loss <= TOLERANCE and self.norm <= TOLERANCE


def compare_update_with_trl(work: StepWorkload, trl_interpreter: Path, folder: Path) -> Same:
    """Compares updates, using files in `folder`. Raises `RuntimeError` with TRL's last output if TRL fails."""
    ours, groups = _run_minrl_updates(work)
    responses = folder / "responses.json"
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    responses.write_text(
        json.dumps(
            {
                "updates": UPDATES,
                "prompts": [rollout.prompt_ids for rollout in rollouts],
                "responses": [rollout.response_ids for rollout in rollouts],
                "correct": [verdict == "correct" for group in groups for verdict in group.verdicts],
            }
        )
    )
    command = [
        str(trl_interpreter),
        "-m",
        "benchmarks.peer.given",
        str(work.write(folder / "check.json")),
        str(responses),
    ]
    process = subprocess.run(command, cwd=ROOT, env=build_subprocess_env(), capture_output=True, text=True, timeout=300)
    if process.returncode:
        raise RuntimeError(" | ".join(process.stderr.strip().splitlines()[-3:]))
    theirs = json.loads(process.stdout)
    pairs = list(zip(ours, zip(theirs["losses"], theirs["norms"], strict=True), strict=True))
    return Same(
        max(abs(a - b) for (a, _), (b, _) in pairs),
        abs(ours[0][1] - theirs["norms"][0]) / ours[0][1],
        max(abs(loss) for loss, _ in ours),
    )


def _run_minrl_updates(work: StepWorkload) -> tuple[list[tuple[float, float]], list[Group]]:
    """The loss and gradient norm of each update, and the groups of step 1 that were used."""
    config = compose_workload_config(work)
    components = build_components(config, Path(work.model), LocalLauncher())
    groups = grade_rollouts(components.task, components.sampler.sample(components.order.batch(1), work.n, seed=1))
    [mini_batch] = split_into_mini_batches(groups, compute_advantages(groups, config.algorithm, 0), 1)
    scores = components.engine.score([rollout for group in groups for rollout in group.rollouts])
    update_metrics = [components.engine.update(mini_batch, scores, config.algorithm, work.lr) for _ in range(UPDATES)]
    return [
        (metrics[keys.ACTOR_PG_LOSS] + work.kl * metrics[keys.ACTOR_KL_LOSS], metrics[keys.ACTOR_GRAD_NORM])
        for metrics in update_metrics
    ], groups


if __name__ == "__main__":
    print(compare_update_with_trl(read_workload(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3])))
