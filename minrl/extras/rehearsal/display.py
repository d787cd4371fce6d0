"""Prints the measurements and the conclusion of a rehearsal."""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from rich.console import Console

from minrl.core.durations import format_duration
from minrl.core.machine_check import format_bytes
from minrl.core.values import pluralize
from minrl.extras.rehearsal.results import Rehearsal, RehearsedTrial
from minrl.sweeps.grid.values import GpuPrice
from minrl.sweeps.planning.estimate.needs import print_warning
from minrl.sweeps.planning.estimate.totals import FORECAST_NOTE, SweepTotals


def print_first_step(trial: RehearsedTrial, console: Console) -> None:
    """Prints the first step's measurements early, so that the user can stop if the sweep is too slow or too hard."""
    if trial.attention is not None:
        _print_rows([("attention", trial.attention)], console)
    if not trial.is_shrunk:
        _print_rows(_format_first_step_rows(trial.measured), console)


def print_measurements(trial: RehearsedTrial, console: Console) -> None:
    _print_rows(_format_measurement_rows(trial), console)


def _print_rows(rows: Iterable[tuple[str, str]], console: Console) -> None:
    for name, text in rows:
        console.print(f"  {name + ':':19}{text}", soft_wrap=True)


def _format_first_step_rows(measured: Mapping[str, float]) -> Iterator[tuple[str, str]]:
    if "response_tokens" in measured:
        yield "response length", f"{measured['response_tokens']:,.0f} tokens, {measured['cut_off_share']:.0%} cut off"
    if "all_wrong_share" in measured:
        yield "all-wrong groups", f"{measured['all_wrong_share']:.0%}, at an accuracy of {measured['accuracy']:.0%}"
    yield "first step", f"{measured['step_s']:,.1f} s, of which sampling takes {measured['sample_s']:,.1f} s"
    if measured.get("compile_s"):
        yield "compilation", f"{measured['compile_s']:,.1f} s more, once in each trial"


def _format_measurement_rows(trial: RehearsedTrial) -> Iterator[tuple[str, str]]:
    measured = trial.measured
    memory = f"{format_bytes(measured['host_memory_bytes'])} on the host"
    if "gpu_memory_bytes" in measured:
        memory = f"{format_bytes(measured['gpu_memory_bytes'])} on the first GPU, {memory}"
    yield "peak memory", f"{memory}, with the stand-in" if trial.is_shrunk else memory
    trained = measured["longest_trained_tokens"]
    sampled = measured["longest_sampled_tokens"]
    yield "longest sequence", f"{trained:,.0f} tokens in an update, {sampled:,.0f} in the sampler"
    if "adapter_logprob_difference" in measured:
        difference, effect = measured["adapter_logprob_difference"], measured["adapter_logprob_effect"]
        yield "adapter in vLLM", f"differs by {difference:.1g} nats a token; a lost one would differ by {effect:.2g}"
    if "float32_logprob_difference" in measured:
        yield "plain float32", f"differs by {measured['float32_logprob_difference']:.1g} nats a token"
    if "float32_direction_difference" in measured:
        direction, norm = measured["float32_direction_difference"], measured["float32_gradient_difference"]
        worst = f"the worst part uses {measured['float32_gradient_limit_share']:.0%} of its limit"
        yield "its gradient", f"differs by {direction:.2%} in direction and {norm:.2%} in size; {worst}"
    if "fused_speed" in measured:
        speed = f"a layer is {measured['fused_speed']:.2f} times as fast"
        yield "fused operations", f"{speed}, and its gradient differs by {measured['fused_gradient_difference']:.1g}"
    if trial.is_shrunk:
        yield "responses", "their length, and the shares of cut-off ones and all-wrong groups, need the real model"
        return
    yield (
        "files",
        f"{format_bytes(measured['checkpoint_bytes'])} a checkpoint, {format_bytes(measured['policy_bytes'])} a model",
    )


def print_totals(totals: SweepTotals, trials: int, is_measured: bool, price: GpuPrice | None, console: Console) -> None:
    needs = []
    if totals.seconds is not None:
        needs.append(f"about {format_duration(totals.seconds)} on {totals.machine}")
    if totals.gpu_hours:
        needs.append(totals.describe_gpu_hours(price))
    needs.append(f"{format_bytes(totals.disk_bytes)} of disk space")
    console.print(f"{pluralize(trials, 'trial')} to run: {'; '.join(needs)}", soft_wrap=True)
    if is_measured:
        console.print(
            "This follows from the first step. If responses grow in training, it takes longer.", soft_wrap=True
        )
    else:
        console.print(FORECAST_NOTE, soft_wrap=True)


def print_conclusion(rehearsal: Rehearsal, log: Path, seconds: float, console: Console) -> None:
    for warning in rehearsal.warnings:
        print_warning(warning, console)
    console.print("not checked:")
    for line in rehearsal.not_checked:
        console.print(f"  - {line}", soft_wrap=True)
    console.print(f"log: {log}\nreport to send, without secrets: {rehearsal.report}", soft_wrap=True)
    for failure in rehearsal.failures:
        console.print(f"failed: {failure}", style="red", soft_wrap=True)
    if rehearsal.passed:
        advice = (
            ". Repeat it on the machine with the GPUs" if any(trial.is_shrunk for trial in rehearsal.trials) else ""
        )
        console.print(f"the rehearsal passed in {format_duration(seconds)}{advice}", style="green", soft_wrap=True)
