"""Forecasts one trial of the README's GPU file with TRL's algorithm, and the same trial as TRL runs it by default.

    python -m benchmarks.gpu_hours [--gpus rtx4090-24gb h100-80gb] [--set KEY=VALUE]

Both sides use the formulas of `minrl sweep --dry-run`, and nothing runs on a GPU. benchmarks/studies/work.md has the
results and what they assume.
"""

import argparse
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from minrl.config.accelerators import ACCELERATORS
from minrl.config.compose import compose
from minrl.trainer.trial.forecast.compute_time import estimate_times
from minrl.trainer.trial.forecast.estimate import estimate_saving_seconds
from minrl.trainer.trial.forecast.memory import estimate_memory
from minrl.trainer.trial.forecast.recomputation import fit_to_planned_gpu
from minrl.trainer.trial.forecast.scenarios import ASSUMED_PASS_RATE, build_forecast_scenarios
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

GPUS = ("l4-24gb", "rtx4090-24gb", "h100-80gb")
HELDOUT_PROBLEMS = 1319  # of GSM8K
README_FILE = ("scale=one_gpu", "algorithm=grpo", "task.params.train=mine.csv")
TRL_ALGORITHM = ("algorithm.kl_loss_coef=0", "trainer.updates_per_step=1")
AS_TRL = (
    "engine.gradient_checkpointing=true",  # of all layers
    "engine.attention=flash",  # each response has its own prompt, and padding is free
    "evaluation.average_power=null",  # the same evaluations, but of the last weights
)


class TrialSeconds(NamedTuple):
    sampling: float
    passes: float
    evaluations: float
    saving: float


def forecast_trial(settings: Sequence[str], mixed_share: float, is_trl: bool = False) -> TrialSeconds:
    """The expected scenario. TRL's steps score nothing, and check their answers in no time."""
    config = fit_to_planned_gpu(compose([*README_FILE, *settings, *(AS_TRL if is_trl else ())]))
    shape, device = read_decoder_shape(config.model), ACCELERATORS[str(config.resources.accelerator)]
    memory = estimate_memory(config, shape, shape.parameters, device, config.rollout.max_prompt_length)
    scenario = replace(build_forecast_scenarios(config)[1], mixed_share=mixed_share)
    times = estimate_times(config, shape, shape.parameters, memory, device, scenario, HELDOUT_PROBLEMS)
    steps, saving = config.trainer.steps, estimate_saving_seconds(config, shape, shape.parameters, times)
    passes = steps * (times.update if is_trl else times.score + times.update)
    return TrialSeconds(steps * times.sample, passes, times.trial - steps * times.step, saving)


def compare_with_trl(gpu: str, settings: Sequence[str] = ()) -> dict[str, TrialSeconds]:
    """The rows of the table for one GPU. The first is TRL's, which trains on all groups."""
    common = [f"resources.accelerator={gpu}", *settings]
    same = [*TRL_ALGORITHM, *common]
    return {
        "TRL's defaults": forecast_trial(same, 1.0, is_trl=True),
        "minrl, TRL's algorithm": forecast_trial(same, ASSUMED_PASS_RATE),
        "the same, if 75% of the groups are mixed": forecast_trial(same, 0.75),
        "the same, if all groups are mixed": forecast_trial(same, 1.0),
        "minrl's GRPO: a KL loss, and two updates": forecast_trial(common, ASSUMED_PASS_RATE),
    }


def format_table(gpu: str, settings: Sequence[str] = ()) -> str:
    rows = compare_with_trl(gpu, settings)
    trl_seconds = sum(next(iter(rows.values())))
    lines = [
        f"| `{gpu}` | Sampling | Passes | Evaluations | Saving | Total | Share of TRL's |",
        "|---" + "|--:" * 6 + "|",
    ]
    for name, seconds in rows.items():
        cells = " | ".join(f"{round(value, -1):,.0f}" for value in (*seconds, sum(seconds)))
        lines.append(f"| {name} | {cells} | {sum(seconds) / trl_seconds:.2f} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gpus", nargs="+", choices=list(ACCELERATORS), default=GPUS)
    parser.add_argument("--set", nargs="*", default=[], help="settings for both sides")
    arguments = parser.parse_args()
    print("\n\n".join(format_table(gpu, arguments.set) for gpu in arguments.gpus))


if __name__ == "__main__":
    main()
