"""Compares what trials need with this machine, for `minrl train`, sweeps, workers, rehearsals and dry runs.

It reads no data and no weights. A setting is suggested only if the check passes with it.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from minrl.config import ModelConfig, TrialConfig
from minrl.config.accelerators import NO_BFLOAT16_ADVICE
from minrl.config.choices import Attention, Dtype, Offload
from minrl.config.hub import find_cached_model_folder
from minrl.config.machine import (
    check_cuda_support,
    check_enough_gpus,
    check_gpu_has_bfloat16,
    check_peft_installed,
    check_vllm_available,
    check_wandb_installed,
    find_local_model_folder,
    find_missing_compilers,
)
from minrl.config.model import list_model_paths
from minrl.core.errors import MissingError
from minrl.core.file_sizes import measure_size
from minrl.core.gpus import read_gpu_memory_gib, read_visible_gpus
from minrl.core.host import read_host_memory
from minrl.core.machine_check import (
    MachineFinding,
    find_small_shared_memory,
    format_bytes,
    is_same_disk,
    raise_if_fatal,
    read_free_bytes,
)
from minrl.core.nonfatal import warn_on_error
from minrl.core.values import format_scalar, pluralize
from minrl.trainer.trial.forecast.estimate import (
    DiskEstimate,
    estimate_disk_usage,
    estimate_gpu_memory_share,
)
from minrl.trainer.trial.forecast.fitting import with_settings
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus, Misfit, ModelSizes, find_cpu_misfit, find_gpu_misfit
from minrl.trainer.trial.forecast.scenarios import build_forecast_scenarios
from minrl.trainer.trial.forecast.shapes import list_unknown_sizes, read_decoder_shape

DISK_SAVINGS = {"model.lora_merge": False, "trainer.keep_state": False, "trainer.keep_policy_every": 0}
CERTAIN_SHARE = 0.75  # of the calculated weights: a model of another family can have fewer parameters
GPU_SIZE_TOPIC = "gpu size"

PromptMeasure = Callable[[TrialConfig], int | None]  # the tokens of the longest prompt; None for the longest allowed


@dataclass(frozen=True)
class Workload:
    """The trials that have to run, `together` at a time.

    - folders: those of the trials. Their files are already on the disk
    - must_fit: whether a disk that is certainly too small is an error
    """

    configs: Sequence[TrialConfig]
    runs_dir: Path
    together: int = 1
    folders: Sequence[Path] = ()
    must_fit: bool = False


def check_trial_machine(config: TrialConfig, runs_dir: Path) -> None:
    """Raises `UnsuitableMachineError` with all problems if a single trial cannot start here."""
    findings = [*find_setup_problems([config]), *find_local_misfits([config])]
    for check in (check_vllm_available, check_peft_installed, check_wandb_installed):
        try:
            check(config)
        except MissingError as error:
            findings.append(MachineFinding("missing", str(error)))
    if any(finding.is_fatal for finding in findings):
        raise_if_fatal([*findings, *find_disk_and_memory_problems(Workload([config], runs_dir))])


def find_setup_problems(configs: Sequence[TrialConfig]) -> Iterator[MachineFinding]:
    """Checks GPUs, driver and compilers."""
    yield from _run_check("gpus", check_enough_gpus, configs, _suggest_cpu)
    driver = _run_check("driver", check_cuda_support, configs)  # no other dtype would help
    yield from driver or _run_check("bfloat16", check_gpu_has_bfloat16, configs, _suggest_float32)
    yield from find_missing_compilers(configs)


def find_gpu_shortage(configs: Sequence[TrialConfig]) -> list[MachineFinding]:
    """Only counts the GPUs."""
    return _run_check("gpus", check_enough_gpus, configs)


def _run_check(
    topic: str,
    check: Callable[[TrialConfig], None],
    configs: Sequence[TrialConfig],
    suggest: Callable[[Sequence[TrialConfig]], str | None] | None = None,
) -> list[MachineFinding]:
    try:
        for config in sorted(configs, key=lambda config: -config.resources.gpus * config.engine.ranks):
            check(config)
    except MissingError as error:
        advice = None
        with warn_on_error("the estimate of memory and disk space"):
            advice = suggest(configs) if suggest and _has_known_sizes(configs) else None
        return [MachineFinding(topic, f"{error}, or {advice}" if advice else str(error))]
    return []


def _suggest_cpu(configs: Sequence[TrialConfig]) -> str | None:
    for config in _unique_ignoring_seeds(configs):
        needs_gpu = config.engine.attention is Attention.flash or config.engine.offload is not Offload.none
        if needs_gpu or config.rollout.traits.needs_gpu:
            return None
        sizes = ModelSizes(read_decoder_shape(config.model))
        if sizes.estimate_host_bytes(with_settings(config, {"resources.gpus": 0.0})) > read_host_memory().limit:
            return None
    return "set resources.gpus=0 to train on the CPU"


def _suggest_float32(configs: Sequence[TrialConfig]) -> str | None:
    memory = read_gpu_memory_gib()
    if memory is None:
        return NO_BFLOAT16_ADVICE
    for lora, text in (({}, ""), ({"model.lora_rank": 16}, " model.lora_rank=16")):
        changed = [
            with_settings(config, {"engine.dtype": Dtype.float32, **lora}) for config in _unique_ignoring_seeds(configs)
        ]
        if all(estimate_gpu_memory_share(config, memory) <= 1 for config in changed):
            return f"set engine.dtype=float32{text}"
    return None


def read_local_gpus() -> AvailableGpus | None:
    """This machine's largest visible GPUs; None if their memory is unknown."""
    visible = [(gpu.total_mib, gpu.name) for gpu in read_visible_gpus().values() if gpu and gpu.total_mib]
    if not visible:
        return None
    mib, name = max(visible)
    count = sum(size == mib for size, _ in visible)
    return AvailableGpus(f"this machine's {name}", mib / 1024, count, read_host_memory().limit)


def find_local_misfits(
    configs: Sequence[TrialConfig], longest_prompt: PromptMeasure = lambda config: None
) -> list[MachineFinding]:
    """Whether a single trial fits into this machine's GPU, or into its memory if it trains on the CPU."""
    findings = []
    if any(config.resources.gpus for config in configs) and (gpus := read_local_gpus()):
        findings += find_gpu_misfits(configs, gpus, longest_prompt)
    on_cpu = [config for config in configs if not config.resources.gpus]
    return findings + _report_misfit(
        "size", on_cpu, lambda config: find_cpu_misfit(config, read_host_memory().limit, longest_prompt(config))
    )


def find_gpu_misfits(
    configs: Sequence[TrialConfig], gpus: AvailableGpus, longest_prompt: PromptMeasure = lambda config: None
) -> list[MachineFinding]:
    """A fatal finding if a trial is far too large for these GPUs, and a warning if it misses narrowly."""
    on_gpu = [config for config in configs if config.resources.gpus]
    return _report_misfit(GPU_SIZE_TOPIC, on_gpu, lambda config: find_gpu_misfit(config, gpus, longest_prompt(config)))


def _report_misfit(
    topic: str, configs: Sequence[TrialConfig], find_misfit: Callable[[TrialConfig], Misfit | None]
) -> list[MachineFinding]:
    """The first certain misfit, or else the first narrow one. The largest trial comes first."""
    findings: list[MachineFinding] = []
    with warn_on_error("the check that a trial fits"):
        known = [config for config in _unique_ignoring_seeds(configs) if _has_known_sizes([config])]
        for config in sorted(known, key=_estimate_device_bytes, reverse=True):
            if (misfit := find_misfit(config)) and (misfit.is_certain or not findings):
                subject = "the toy model" if config.model.path is None else config.model.path
                findings = [MachineFinding(topic, f"training {subject} {misfit}", misfit.is_certain)]
                if misfit.is_certain:
                    break
    return findings


def _estimate_device_bytes(config: TrialConfig) -> float:
    return ModelSizes(read_decoder_shape(config.model)).estimate_memory(config, None).peak


def find_disk_and_memory_problems(workload: Workload, on_cluster: bool = False) -> Iterator[MachineFinding]:
    """Checks disk, /dev/shm and host memory. Trials on a cluster share only the runs folder with this machine."""
    if not workload.configs:
        return
    if not on_cluster and any(config.resources.gpus and config.engine.ranks > 1 for config in workload.configs):
        yield from find_small_shared_memory()
    with warn_on_error("the check of memory and disk space"):
        if not _has_known_sizes(workload.configs):
            return
        download = 0.0 if on_cluster else _estimate_download_bytes(workload.configs)
        if download and not is_same_disk(_hub_cache_dir(), workload.runs_dir):
            yield from _find_hub_cache_shortage(download)
            download = 0.0
        yield from find_disk_shortage(workload, download_bytes=download)
        if not on_cluster:
            yield from _find_memory_shortage(workload)


def find_disk_shortage(
    workload: Workload, measured_bytes: float | None = None, download_bytes: float = 0.0
) -> Iterator[MachineFinding]:
    """Yields a finding if the trials do not fit on the disk.

    `measured_bytes` is the peak that a rehearsal has measured. It replaces the estimate.
    """
    free = read_free_bytes(workload.runs_dir)
    peak = _estimate_peak_disk_bytes(workload) if measured_bytes is None else measured_bytes
    if peak + download_bytes <= free:
        return
    used = measure_size(workload.folders)
    needed = peak + download_bytes - used
    if needed <= free:
        return
    text = (
        f"training needs about {format_bytes(needed)}, and the disk of {workload.runs_dir} has {format_bytes(free)} "
        "left: choose a larger one with --runs-dir"
    )
    with warn_on_error("the estimate of savings"):
        # Files that are already written may stay, so the advice does not count on their space.
        text += _suggest_disk_savings(
            workload, free, download_bytes + max(0.0, peak - _estimate_peak_disk_bytes(workload))
        )
    yield MachineFinding("disk", text, is_fatal=workload.must_fit and _min_disk_bytes(workload) - used > free)


def _suggest_disk_savings(workload: Workload, free: float, other_bytes: float) -> str:
    """The fewest settings with which the trials fit, as the end of a sentence; empty if none are enough."""
    for count in range(1, len(DISK_SAVINGS) + 1):
        for settings in itertools.combinations(DISK_SAVINGS.items(), count):
            configs = [with_settings(config, dict(settings)) for config in workload.configs]
            needed = _estimate_peak_disk_bytes(replace(workload, configs=configs)) + other_bytes
            if needed <= free:
                text = " ".join(f"{key}={format_scalar(value)}" for key, value in settings)
                return f", or set {text} ({format_bytes(needed)})"
    return ""


def peak_disk_bytes(disks: Sequence[DiskEstimate], together: int) -> float:
    """The peak disk usage of these trials in bytes, if so many run `together`."""
    return sum(disk.after for disk in disks) + together * max(disk.peak - disk.after for disk in disks)


def _estimate_peak_disk_bytes(workload: Workload) -> float:
    return peak_disk_bytes([_estimate_disk(config) for config in workload.configs], workload.together)


def _min_disk_bytes(workload: Workload) -> float:
    """The final weights and optimizer states. They do not depend on responses, or on when a trial stops."""
    disks = [_estimate_disk(with_settings(config, {"trainer.keep_policy_every": 0})) for config in workload.configs]
    return CERTAIN_SHARE * sum(disk.state + disk.policies for disk in disks)


def _estimate_disk(config: TrialConfig) -> DiskEstimate:
    shape = read_decoder_shape(config.model)
    _, expected, _ = build_forecast_scenarios(config, None)
    return estimate_disk_usage(config, shape, shape.parameters, expected.lengths)


def estimate_published_bytes(paths: Iterable[str]) -> float:
    """The size of these models' files, if they are published in bfloat16."""
    return sum(2.0 * read_decoder_shape(ModelConfig(path)).parameters for path in paths)


def _estimate_download_bytes(configs: Sequence[TrialConfig]) -> float:
    paths = list_model_paths(config.model for config in configs)
    return estimate_published_bytes(path for path in paths if not _is_downloaded(path))


def _is_downloaded(path: str) -> bool:
    cached = find_cached_model_folder(path)
    return find_local_model_folder(path) is not None or (cached is not None and any(cached.glob("*.safetensors")))


def _hub_cache_dir() -> Path:
    from huggingface_hub import constants  # only here, because toy models do not need it

    return Path(constants.HF_HUB_CACHE)


def _find_hub_cache_shortage(download_bytes: float) -> Iterator[MachineFinding]:
    free = read_free_bytes(_hub_cache_dir())
    if download_bytes > free:
        yield MachineFinding(
            "cache",
            f"the model's download needs about {format_bytes(download_bytes)}, and the disk of {_hub_cache_dir()} has "
            f"{format_bytes(free)} left: choose a larger one with HF_HUB_CACHE",
            is_fatal=False,
        )


def _find_memory_shortage(workload: Workload) -> Iterator[MachineFinding]:
    per_trial, limit = estimate_largest_host_bytes(workload.configs), read_host_memory().limit
    if per_trial is None or (per_trial > limit and not any(config.resources.gpus for config in workload.configs)):
        return  # `find_local_misfits` reports a single trial on the CPU
    if workload.together * per_trial > limit:
        remedy = f"add --concurrency {int(limit // per_trial)}" if per_trial <= limit else "use a larger machine"
        yield MachineFinding(
            "memory",
            f"{pluralize(workload.together, 'trial')} at a time may need {format_bytes(workload.together * per_trial)} "
            f"of host memory, and this machine allows {format_bytes(limit)}: {remedy}",
            is_fatal=False,
        )


def estimate_largest_host_bytes(configs: Sequence[TrialConfig]) -> float | None:
    """The host memory of the largest trial. None for a model of unknown size."""
    if not configs or not _has_known_sizes(configs):
        return None
    unique = _unique_ignoring_seeds(configs)
    return max(ModelSizes(read_decoder_shape(config.model)).estimate_host_bytes(config) for config in unique)


def drop_unused_accelerator(config: TrialConfig) -> TrialConfig:
    """The settings to estimate with: a trial with `resources.gpus=0` does not run on the GPU that its scale names."""
    return config if config.resources.gpus else with_settings(config, {"resources.accelerator": None})


def _has_known_sizes(configs: Sequence[TrialConfig]) -> bool:
    """If not, the check of the model reports why."""
    return not list_unknown_sizes(config.model for config in configs)


def _unique_ignoring_seeds(configs: Sequence[TrialConfig]) -> list[TrialConfig]:
    """One of each group of trials that differ only in their seeds."""
    unseeded = (replace(config, seed=0, model=replace(config.model, base_seed=0)) for config in configs)
    return list({repr(config): config for config in unseeded}.values())
