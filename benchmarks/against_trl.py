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

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.parts import LEFT_OUT
from benchmarks.peer.check import same_update
from benchmarks.peer.environment import cache_dir, trl_python
from benchmarks.peer.ours import fixed_length
from benchmarks.peer.turns import Answer, rounds, sides
from benchmarks.peer.work import LONG, LONG_WORK, MIDDLE, SMALL, Work
from benchmarks.results import PEAK, PROCESSOR, WALL, Writer, ratios, read, summary, values
from minrl.core.errors import ConfigError
from minrl.trainer.config import ModelConfig
from minrl.trainer.config.compose import compose
from minrl.trainer.config.machine import cpu_supports_bfloat16
from minrl.trainer.models.pretrained import fetch_model
from minrl.trainer.trial.base_models.ensure import ensure_base_model

TRL = "TRL"
BFLOAT16 = "grpo in bfloat16"
PART = "against_trl"
LEAST, MOST = 5, 200  # rounds
STILL = 1e-7  # so small a learning rate that the model never learns to end a response, however many rounds there are


@dataclass(frozen=True)
class Case:
    """Work to compare with TRL.

    algorithms: the methods that minrl runs. in_bfloat16: also run GRPO in bfloat16. fixed: responses have a fixed
    length, so both programs must process the same number of tokens in each round. checked: work on which one
    update must be equal in both programs.
    """

    name: str
    work: Work
    algorithms: tuple[str, ...] = ("grpo",)
    fixed: bool = False
    in_bfloat16: bool = False
    checked: Work | None = None

    @property
    def sides(self) -> tuple[str, ...]:
        """The names of minrl's variants."""
        if self.in_bfloat16:
            return (*self.algorithms, BFLOAT16)
        return tuple(self.algorithms)


def fixed(name: str, shape: ModelConfig, prompts: int, folder: Path, tiny: bool, length: int = 48) -> Case:
    if tiny:
        prompts, length = 4, 8
    work = fixed_length(shape, prompts, length, updates=4, folder=folder)
    return Case(name, work, fixed=True, in_bfloat16=shape is MIDDLE and cpu_supports_bfloat16(), checked=work)


def real(tiny: bool) -> Case:
    """The case with the trained toy model. Its base model is trained once, and cached."""
    overrides = ["scale=tiny"]
    if tiny:
        overrides += ["model.base.skill_steps=5", "model.base.habit_steps=1"]
    config = compose(overrides)
    base = ensure_base_model(config, cache_dir() / "bases")
    rollout, optim = config.rollout, config.optim
    work = Work(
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
    return Case("real", replace(work, prompts=4, length=8) if tiny else work, ("grpo", "raftpp", "reinforce_rej"))


def smollm2(runs_dir: Path) -> Case | None:
    """The case with SmolLM2 on word problems. None if the model cannot be downloaded."""
    try:
        folder = fetch_model("smollm2_135m", runs_dir)
    except ConfigError:
        return None
    work = Work(str(folder), "benchmarks.peer.work:Stories", prompts=4, n=4, length=24, updates=2, lr=1e-6)
    return Case("smollm2", work, in_bfloat16=cpu_supports_bfloat16())


def with_trls_defaults(name: str, work: Work) -> Case:
    """A case with one update and no KL loss, as in TRL's defaults.

    Unlike TRL, minrl still measures KL, and it skips responses without an advantage.
    """
    return Case(name, replace(work, kl=0.0, updates=1, lr=STILL))


def chosen(name: str, folder: Path, runs_dir: Path, tiny: bool) -> Case | None:
    """The work for a case. None if its model cannot be downloaded. Models with random weights go to `folder`."""
    match name:
        case "small":
            return fixed(name, SMALL, 64, folder, tiny)
        case "middle":
            return fixed(name, MIDDLE, 16, folder, tiny)
        case "long":
            return fixed(name, LONG, LONG_WORK[0], folder, tiny, LONG_WORK[1])
        case "defaults":
            return with_trls_defaults(name, fixed(name, LONG, LONG_WORK[0], folder, tiny, LONG_WORK[1]).work)
        case "essays":
            case = smollm2(runs_dir)
            if case is None:
                return None
            return with_trls_defaults(
                name, replace(case.work, task="benchmarks.peer.work:Essays", prompts=2, length=192)
            )
        case "real":
            return real(tiny)
        case _:
            return smollm2(runs_dir)


def measure(
    case: Case, trl_interpreter: Path, seconds: float, scratch: Path, writer: Writer, min_rounds: int = 1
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
    commands[TRL] = [str(trl_interpreter), "-m", "benchmarks.peer.theirs", file, str(MOST + 3)]
    with sides(commands, limit_s=300) as workers:
        initial_mib = {side.name: side.ready["held_mib"] for side in workers}
        for side in workers:
            writer.add(case.name, side.name, "parameters", "", side.ready["parameters"])
        results_by_round: dict[int, dict[str, Answer]] = {}
        for number, name, result in rounds(workers, seconds, MOST, least=min_rounds):
            keep(writer, case.name, name, number, result, initial_mib[name])
            results_by_round.setdefault(number, {})[name] = result
            if case.fixed and len(results_by_round[number]) == len(commands):
                check_tokens(results_by_round[number], case.work)


def keep(writer: Writer, case: str, side: str, number: int, result: Answer, initial_mib: float) -> None:
    measurements = {
        PROCESSOR: ("s", result["processor"]),
        WALL: ("s", result["wall"]),
        **{phase: ("s", seconds) for phase, seconds in result["phases"].items() if phase},
        PEAK: ("MiB", result["peak_mib"]),
        "peak over what was held before": ("MiB", result["peak_mib"] - initial_mib),
        **{name: ("", result[name]) for name in ("prompt_tokens", "response_tokens", "trained_tokens", "updates")},
        "accuracy": ("", result["accuracy"]),
    }
    writer.add_all(case, side, measurements, number)


def check_tokens(results_by_side: dict[str, Answer], work: Work) -> None:
    counts = {
        name: tuple(result[key] for key in ("prompt_tokens", "response_tokens", "trained_tokens", "updates"))
        for name, result in results_by_side.items()
    }
    expected_tokens = work.prompts * work.n * work.length
    if len(set(counts.values())) > 1 or any(count[1] != expected_tokens for count in counts.values()):
        raise RuntimeError(f"not the same work, responses of {expected_tokens} tokens: {counts}")


def show(file: Path, case: Case) -> None:
    rows = read(file)
    theirs = {name: values(rows, PART, case.name, TRL, name) for name in (PROCESSOR, WALL)}
    for side in case.sides:
        for quantity in (PROCESSOR, WALL):
            ratio = summary(ratios(theirs[quantity], values(rows, PART, case.name, side, quantity)))
            print(
                f"{case.name}: TRL / {side}, {quantity}: {ratio.middle:.2f} ({ratio.low:.2f} to {ratio.high:.2f}), "
                f"{ratio.count} rounds"
            )
        if case.work.kl == 0 and case.work.updates == 1:  # minrl then scores only for its KL metric and its checks
            total, scoring = (values(rows, PART, case.name, side, name) for name in (WALL, "scoring"))
            ratio = summary(ratios(theirs[WALL], {number: total[number] - scoring[number] for number in total}))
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
        case = chosen(args.case, folder / "model", args.runs_dir, args.tiny)
        if case is None:
            print(f"{LEFT_OUT}the model cannot be downloaded (minrl model fetch smollm2_135m)")
            return
        writer, trl_interpreter = Writer(args.csv, PART), trl_python()
        if case.checked is not None:
            difference = same_update(case.checked, trl_interpreter, folder)
            writer.add(case.name, "grpo", "loss against TRL's", "", difference.loss)
            writer.add(case.name, "grpo", "first gradient's norm against TRL's", "", difference.norm)
            print(difference)
            if not difference.holds:
                raise SystemExit(f"the update is not TRL's: {difference}")
            case = replace(case, work=replace(case.work, lr=STILL))
        measure(case, trl_interpreter, args.seconds, folder, writer, 1 if args.tiny else LEAST)
        show(args.csv, case)


if __name__ == "__main__":
    main()
