"""Describes a study that both programs run, and its results."""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import fmean

from benchmarks.peer.work import StepWorkload

# The presets of minrl, with the same method in TRL's settings.
METHODS = {
    "grpo": {"loss_type": "grpo", "scale_rewards": "group"},
    "dr_grpo": {"loss_type": "dr_grpo", "scale_rewards": "none"},
}


@dataclass(frozen=True)
class StudyPlan:
    """Each method trains for `steps` steps of `work`, at each of `lr_scales` times its learning rate.

    The curve has a point before and after training. The final evaluation adds a greedy response to each problem.
    """

    scale: str
    work: StepWorkload
    steps: int
    lr_scales: Sequence[float]
    seeds: Sequence[int]
    curve_problems: int
    curve_k: int
    final_problems: int
    final_k: int

    def write(self, file: Path) -> Path:
        file.write_text(json.dumps(asdict(self)))
        return file


def read_study_plan(file: Path) -> StudyPlan:
    fields = json.loads(file.read_text())
    return StudyPlan(**fields | {"work": StepWorkload(**fields["work"])})


@dataclass(frozen=True)
class RunResult:
    """before, after: the final evaluation of the base model and of this run. mixed, length: means over the steps."""

    method: str
    lr_scale: float
    seed: int
    before: float
    after: float
    mixed: float
    length: float
    last_length: float


def select_best_runs(runs: Sequence[RunResult], method: str, seeds: Sequence[int]) -> list[RunResult]:
    """The runs of `method` at the learning rate with the best mean, among those that have all seeds."""
    by_lr_scale: dict[float, list[RunResult]] = {}
    for run in runs:
        if run.method == method:
            by_lr_scale.setdefault(run.lr_scale, []).append(run)
    complete = [group for group in by_lr_scale.values() if {run.seed for run in group} == set(seeds)]
    return max(complete, key=lambda group: fmean(run.after for run in group))
