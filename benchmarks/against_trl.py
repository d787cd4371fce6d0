"""Compares a training step with TRL's: processor and wall time by phase, and memory.

    python -m benchmarks.against_trl CASE [--csv FILE] [--seconds 120] [--runs-dir runs] [--tiny]

`small` and `middle` are GRPO with 0.2 M and 4.2 M parameters, on responses of exactly 48 tokens (8 with `--tiny`). Both
programs do the same work, and a check shows that one update gives the same result. `real` is the work of scale tiny on
its trained base model, with early ends and rejected samples: GRPO, RAFT++ and Reinforce-Rej, each compared with TRL's
GRPO. `smollm2` is GRPO on word problems with SmolLM2-135M-Instruct, and is skipped if the model cannot be downloaded.
`long` is `middle` with responses of 256 tokens, where shared prompts help little. `defaults` is `long` with TRL's
defaults, no KL loss and one update, and so is `essays` with SmolLM2. Each case takes at least 5 rounds.
These cases use float32. `middle` and `smollm2` also run in bfloat16 if the processor supports it.
TRL comes from `benchmarks.peer.environment`.
"""

import argparse
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.parts import SKIPPED_PREFIX
from benchmarks.peer.check import compare_update_with_trl
from benchmarks.peer.environment import cache_dir, ensure_trl_python
from benchmarks.peer.ours import make_fixed_length_workload
from benchmarks.peer.turns import WorkerMessage, run_alternating_rounds, start_workers
from benchmarks.peer.work import LONG_MODEL, LONG_WORK, MEDIUM_MODEL, SMALL_MODEL, StepWorkload
from benchmarks.results import (
    CPU_TIME,
    PEAK_MEMORY,
    WALL_TIME,
    CsvResultWriter,
    median_and_range,
    ratios_per_round,
    read_measurements,
    select_values_by_round,
)
from minrl.config import ModelConfig
from minrl.config.compose import compose
from minrl.config.machine import cpu_supports_bfloat16
from minrl.core.errors import ConfigError
from minrl.trainer.models.pretrained import fetch_model
from minrl.trainer.trial.base_models.ensure import ensure_base_model

TRL = "TRL"
BFLOAT16 = "grpo in bfloat16"
PART = "against_trl"
MIN_ROUNDS, MAX_ROUNDS = 5, 200  # rounds
NEGLIGIBLE_LR = (
    1e-7  # so small a learning rate that the model never learns to end a response, however many rounds there are
)


@dataclass(frozen=True)
class SpeedCase:
    """Work to compare with TRL.

    algorithms: the methods that minrl runs. in_bfloat16: also run GRPO in bfloat16. fixed: responses have a fixed
    length, so both programs must process the same number of tokens in each round. checked: work on which one
    update must be equal in both programs.
    """

    name: str
    work: StepWorkload
    algorithms: tuple[str, ...] = ("grpo",)
    fixed: bool = False
    in_bfloat16: bool = False
    checked: StepWorkload | None = None

    @property
    def sides(self) -> tuple[str, ...]:
        """The names of minrl's variants."""
        if self.in_bfloat16:
            return (*self.algorithms, BFLOAT16)
        return tuple(self.algorithms)


def build_fixed_length_case(
    name: str, shape: ModelConfig, prompts: int, folder: Path, tiny: bool, length: int = 48
) -> SpeedCase:
    if tiny:
        prompts, length = 4, 8
    work = make_fixed_length_workload(shape, prompts, length, updates=4, folder=folder)
    return SpeedCase(
        name, work, fixed=True, in_bfloat16=shape is MEDIUM_MODEL and cpu_supports_bfloat16(), checked=work
    )


def real(tiny: bool) -> SpeedCase:
    """The case with the trained toy model. Its base model is trained once, and cached."""
    overrides = ["scale=tiny"]
    if tiny:
        overrides += ["model.base.skill_steps=5", "model.base.habit_steps=1"]
    config = compose(overrides)
    base = ensure_base_model(config, cache_dir() / "bases")
    rollout, optim = config.rollout, config.optim
    work = StepWorkload(
        str(base),
        "trainer.tasks.arithmetic:ArithmeticTask",
        rollout.prompts_per_step,
        rollout.n,
        rollout.max_response_length,
        config.trainer.updates_per_step,
        dict(config.task.params),
        lr=optim.lr / 10,  # low, so that no program learns much during the benchmark, which would change the work
        weight_decay=optim.weight_decay,
    )
    return SpeedCase("real", replace(work, prompts=4, length=8) if tiny else work, ("grpo", "raftpp", "reinforce_rej"))


def smollm2(runs_dir: Path) -> SpeedCase | None:
    """The case with SmolLM2 on word problems. None if the model cannot be downloaded."""
    try:
        folder = fetch_model("smollm2_135m", runs_dir)
    except ConfigError:
        return None
    work = StepWorkload(str(folder), "benchmarks.peer.work:Stories", prompts=4, n=4, length=24, updates=2, lr=1e-6)
    return SpeedCase("smollm2", work, in_bfloat16=cpu_supports_bfloat16())


def build_trl_defaults_case(name: str, work: StepWorkload) -> SpeedCase:
    """A case with one update and no KL loss, as in TRL's defaults.

    Unlike TRL, minrl still measures KL, and it skips responses without an advantage.
    """
    return SpeedCase(name, replace(work, kl=0.0, updates=1, lr=NEGLIGIBLE_LR))


def build_case(name: str, folder: Path, runs_dir: Path, tiny: bool) -> SpeedCase | None:
    """The work for a case. None if its model cannot be downloaded. Models with random weights go to `folder`."""
    match name:
        case "small":
            return build_fixed_length_case(name, SMALL_MODEL, 64, folder, tiny)
        case "middle":
            return build_fixed_length_case(name, MEDIUM_MODEL, 16, folder, tiny)
        case "long":
            return build_fixed_length_case(name, LONG_MODEL, LONG_WORK[0], folder, tiny, LONG_WORK[1])
        case "defaults":
            return build_trl_defaults_case(
                name, build_fixed_length_case(name, LONG_MODEL, LONG_WORK[0], folder, tiny, LONG_WORK[1]).work
            )
        case "essays":
            case = smollm2(runs_dir)
            if case is None:
                return None
            return build_trl_defaults_case(
                name, replace(case.work, task="benchmarks.peer.work:Essays", prompts=2, length=192)
            )
        case "real":
            return real(tiny)
        case _:
            return smollm2(runs_dir)


def measure_case(
    case: SpeedCase, trl_interpreter: Path, seconds: float, scratch: Path, writer: CsvResultWriter, min_rounds: int = 1
) -> None:
    """Runs rounds of all programs in turn for about `seconds`, and writes each result immediately.

    Raises `RuntimeError` if a case with fixed lengths gives different work.
    """
    file = str(case.work.write(scratch / "work.json"))
    commands: dict[str, Sequence[str]] = {
        name: [sys.executable, "-m", "benchmarks.peer.ours", file, name] for name in case.algorithms
    }
    if case.in_bfloat16:
        bfloat16_file = replace(case.work, dtype="bfloat16").write(scratch / "bfloat16.json")
        commands[BFLOAT16] = [sys.executable, "-m", "benchmarks.peer.ours", str(bfloat16_file), "grpo"]
    commands[TRL] = [str(trl_interpreter), "-m", "benchmarks.peer.theirs", file, str(MAX_ROUNDS + 3)]
    with start_workers(commands, limit_s=300) as workers:
        initial_mib = {side.name: side.ready["held_mib"] for side in workers}
        for side in workers:
            writer.add(case.name, side.name, "parameters", "", side.ready["parameters"])
        results_by_round: dict[int, dict[str, WorkerMessage]] = {}
        for number, name, result in run_alternating_rounds(workers, seconds, MAX_ROUNDS, least=min_rounds):
            write_round_results(writer, case.name, name, number, result, initial_mib[name])
            results_by_round.setdefault(number, {})[name] = result
            if case.fixed and len(results_by_round[number]) == len(commands):
                check_equal_token_counts(results_by_round[number], case.work)


def write_round_results(
    writer: CsvResultWriter, case: str, side: str, number: int, result: WorkerMessage, initial_mib: float
) -> None:
    measurements = {
        CPU_TIME: ("s", result["processor"]),
        WALL_TIME: ("s", result["wall"]),
        **{phase: ("s", seconds) for phase, seconds in result["phases"].items() if phase},
        PEAK_MEMORY: ("MiB", result["peak_mib"]),
        "peak over what was held before": ("MiB", result["peak_mib"] - initial_mib),
        **{name: ("", result[name]) for name in ("prompt_tokens", "response_tokens", "trained_tokens", "updates")},
        "accuracy": ("", result["accuracy"]),
    }
    writer.add_all(case, side, measurements, number)


def check_equal_token_counts(results_by_side: dict[str, WorkerMessage], work: StepWorkload) -> None:
    counts = {
        name: tuple(result[key] for key in ("prompt_tokens", "response_tokens", "trained_tokens", "updates"))
        for name, result in results_by_side.items()
    }
    expected_tokens = work.prompts * work.n * work.length
    if len(set(counts.values())) > 1 or any(count[1] != expected_tokens for count in counts.values()):
        raise RuntimeError(f"not the same work, responses of {expected_tokens} tokens: {counts}")


def print_speed_ratios(file: Path, case: SpeedCase) -> None:
    rows = read_measurements(file)
    theirs = {name: select_values_by_round(rows, PART, case.name, TRL, name) for name in (CPU_TIME, WALL_TIME)}
    for side in case.sides:
        for quantity in (CPU_TIME, WALL_TIME):
            ratio = median_and_range(
                ratios_per_round(theirs[quantity], select_values_by_round(rows, PART, case.name, side, quantity))
            )
            print(
                f"{case.name}: TRL / {side}, {quantity}: {ratio.middle:.2f} ({ratio.low:.2f} to {ratio.high:.2f}), "
                f"{ratio.count} rounds"
            )
        if case.work.kl == 0 and case.work.updates == 1:  # minrl then scores only for its KL metric and its checks
            total, scoring = (
                select_values_by_round(rows, PART, case.name, side, name) for name in (WALL_TIME, "scoring")
            )
            ratio = median_and_range(
                ratios_per_round(theirs[WALL_TIME], {number: total[number] - scoring[number] for number in total})
            )
            print(f"{case.name}: without minrl's scoring: {ratio.middle:.2f} ({ratio.low:.2f} to {ratio.high:.2f})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=["small", "middle", "long", "defaults", "real", "smollm2", "essays"])
    parser.add_argument("--csv", type=Path, default=Path("against_trl.csv"))
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    parser.add_argument("--tiny", action="store_true")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        case = build_case(args.case, folder / "model", args.runs_dir, args.tiny)
        if case is None:
            print(f"{SKIPPED_PREFIX}the model cannot be downloaded (minrl model fetch smollm2_135m)")
            return
        writer, trl_interpreter = CsvResultWriter(args.csv, PART), ensure_trl_python()
        if case.checked is not None:
            difference = compare_update_with_trl(case.checked, trl_interpreter, folder)
            writer.add(case.name, "grpo", "loss against TRL's", "", difference.loss)
            writer.add(case.name, "grpo", "first gradient's norm against TRL's", "", difference.norm)
            print(difference)
            if not difference.holds:
                raise SystemExit(f"the update is not TRL's: {difference}")
            case = replace(case, work=replace(case.work, lr=NEGLIGIBLE_LR))
        measure_case(case, trl_interpreter, args.seconds, folder, writer, 1 if args.tiny else MIN_ROUNDS)
        print_speed_ratios(args.csv, case)


if __name__ == "__main__":
    main()
