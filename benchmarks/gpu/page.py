"""Writes docs/studies/gpu_benchmarks.md from the results of `make gpu-report`."""

from collections.abc import Callable, Mapping
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from benchmarks.gpu.cases import CASES, NUM_HELDOUT_PROBLEMS, NUM_STEPS
from benchmarks.gpu.measurement import Measurement, read_measurement
from benchmarks.machine import read_machine
from benchmarks.peer.turns import ROOT
from minrl.core.text_table import TextTable

FOLDER = ROOT / "benchmarks" / "measured" / "gpu"
PAGE = ROOT / "docs" / "studies" / "gpu_benchmarks.md"


class Side(NamedTuple):
    """command: a module of this package, and its variant."""

    title: str
    command: tuple[str, ...]


SIDES = {
    "minrl": Side("minrl", ("run_minrl",)),
    "minrl_fused": Side("minrl, fused", ("run_minrl", "engine.fused=true")),
    "trl_default": Side("TRL, defaults", ("run_trl", "default")),
    "trl_fastest": Side("TRL, fastest", ("run_trl", "fastest")),
    "vllm": Side("vLLM alone", ("run_vllm",)),
}
PHASE_TITLES = {
    "step": "a step",
    "sample": "of it: sampling, with new weights for vLLM",
    "verify": "of it: grading",
    "score": "of it: scoring",
    "update": "of it: updates",
    "method": "of it: the rest",
}
METHOD = (
    "The models have real shapes and random weights, and a coin decides the reward. So the figures show speed and "
    "memory, but no learning. Each token ends a response with the same chance.",
    f"Each side takes {NUM_STEPS} steps in a process of its own, on the same prompts and with the same number of "
    "updates. A step's time is the mean without the first one. Each side ran once.",
    "minrl runs `minrl train` with the scale's settings, GRPO and MLflow. It evaluates on "
    f"{NUM_HELDOUT_PROBLEMS} problems. Its end includes saving the policies, and the base model's final evaluation.",
    "TRL runs GRPO with its colocated vLLM, and evaluates and saves nothing. Its sampling includes the new weights for "
    "vLLM. It has no KL loss and measures no KL, while minrl does both.",
    "TRL's fastest settings keep the weights in bfloat16, recompute nothing, have micro-batches that suit the GPU, and "
    "do not correct for the difference between sampler and trainer. They come from its source, not from a search.",
    "vLLM alone gets the prompts, seeds and limits of minrl's steps. It has its own defaults, half of the GPU, and no "
    "LoRA adapter.",
    "The peak is the memory of the whole GPU, as its driver reports it.",
)


def get_result_file(folder: Path, case: str, side: str, is_first_start: bool = False) -> Path:
    return folder / f"{case}-{side}{'-compiling' if is_first_start else ''}.json"


def write_gpu_page(folder: Path, page: Path) -> None:
    page.parent.mkdir(parents=True, exist_ok=True)
    page.write_text(format_gpu_page(folder))


def format_gpu_page(folder: Path) -> str:
    machine = read_machine(folder / "machine.json")
    assert machine is not None
    introduction = (
        "This page compares minrl's trials on a GPU with TRL, and their sampling with vLLM alone. `make gpu-report` "
        "measures your GPU and rewrites it."
    )
    sections = filter(None, (_format_case(folder, case) for case in CASES))
    method = "".join(f"- {item}\n" for item in METHOD)
    return "\n\n".join(["# GPU benchmarks", introduction, machine.told(), *sections, "## Method", method])


def compute_mean_seconds(measurement: Measurement, phase: str) -> float | None:
    """Without the first step, which warms up. None if this side has no such phase."""
    return fmean(step[phase] for step in measurement.phases[1:]) if phase in measurement.phases[0] else None


def _format_case(folder: Path, case: str) -> str | None:
    results = {side: result for side in SIDES if (result := read_measurement(get_result_file(folder, case, side)))}
    if not results:
        return None

    def build_row(title: str, get_value: Callable[[Measurement], float | None], digits: int = 1) -> list[str]:
        return [title, *(_format_number(get_value(result), digits) for result in results.values())]

    compiling = [read_measurement(get_result_file(folder, case, side, is_first_start=True)) for side in results]
    rows = [
        build_row("start, until the models are ready", lambda result: result.start),
        ["the same if vLLM compiles", *(_format_number(result.start if result else None, 1) for result in compiling)],
        build_row("until the first step begins", lambda result: result.first_step),
        *(
            build_row(title, lambda result, phase=phase: compute_mean_seconds(result, phase), 2)  # type: ignore[misc]
            for phase, title in PHASE_TITLES.items()
        ),
        build_row(
            "an evaluation for the curves", lambda result: result.evaluations[-1] if result.evaluations else None
        ),
        build_row("the end", lambda result: result.end),
        build_row("of it: final evaluation of the trained weights", lambda result: result.final_evaluation),
        build_row("response tokens in a step", lambda result: fmean(result.tokens[1:]), 0),
        build_row("peak memory, GiB", lambda result: result.peak_gib),
    ]
    table = TextTable(["Seconds", *(SIDES[side].title for side in results)], [row for row in rows if any(row[1:])])
    return "\n\n".join(filter(None, [f"## {CASES[case].title}", table.markdown(), _describe_ratios(results)]))


def _describe_ratios(results: Mapping[str, Measurement]) -> str:
    sentences = {
        "trl_default": ("step", "A step of minrl takes {:.2f} times as long as one of TRL with its defaults."),
        "trl_fastest": ("step", "It takes {:.2f} times as long as with TRL's fastest settings."),
        "vllm": ("sample", "Its sampling takes {:.2f} times as long as with vLLM alone."),
    }
    described = []
    for side, (phase, sentence) in sentences.items():
        ours, theirs = (name in results and compute_mean_seconds(results[name], phase) for name in ("minrl", side))
        if ours and theirs:
            described.append(sentence.format(ours / theirs))
    return " ".join(described)


def _format_number(value: float | None, digits: int) -> str:
    return "" if value is None else f"{value:,.{digits}f}"
