"""Whether this machine has what a configuration needs: packages, a compiler, GPUs, a model.

This is separate from `validate`, because a configuration can also be checked on a machine that cannot run it.
"""

import shlex
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from importlib.util import find_spec
from pathlib import Path

from minrl.config.choices import Dtype, EngineBackend, GeneratorBackend, Offload
from minrl.config.hub import is_hub_model, is_in_hub_cache, locate_hub_model, why_not_on_hub
from minrl.config.schema import TrialConfig
from minrl.core.errors import ConfigError, MissingError
from minrl.core.files import parse_user_path
from minrl.core.installation import format_extra_install_command, format_install_command
from minrl.core.machine_check import (
    LOCKED_CUDA,
    MachineFinding,
    find_compiler_problems,
    find_old_driver,
    raise_if_fatal,
    read_driver_version,
)
from minrl.core.slurm import read_current_attempt

ADAPTER_DIR = "adapter"  # folder of a LoRA adapter in peft's format, inside the folder of a trained policy
MIN_CAPABILITY_BFLOAT16 = (8, 0)  # CUDA's compute capability of the A100
MIN_CAPABILITY_CUDA_13 = (7, 5)  # of the T4


def require_vllm_and_compilers(config: TrialConfig) -> None:
    """Raises `MissingError` if vLLM or a compiler is missing. A trial calls it, because it may run on another node."""
    check_vllm_available(config)
    raise_if_fatal(find_missing_compilers([config]))


def check_vllm_available(config: TrialConfig) -> None:
    """Raises `MissingError` if the trial samples with vLLM, but reserves no GPU or vLLM is not installed."""
    if config.rollout.backend is not GeneratorBackend.vllm:
        return
    built_in = "rollout=native rollout.sleep=false" if config.rollout.sleep else "rollout=native"
    if not can_use_vllm(config):
        raise MissingError(f"rollout=vllm needs a GPU: set resources.gpus=1, or {built_in} for the built-in sampler")
    if find_spec("vllm") is None:
        raise MissingError(
            f"rollout.backend=vllm needs vLLM, which is not installed: set {built_in}, or on a "
            f"machine with a GPU run {format_extra_install_command('gpu')}"
        )


def can_use_vllm(config: TrialConfig) -> bool:
    """vLLM samples only on a GPU. This is no rule of `validate`, because stored trials have used it on a CPU."""
    return config.resources.gpus > 0


def find_missing_compilers(configs: Sequence[TrialConfig]) -> Iterator[MachineFinding]:
    """Reports missing compilers and headers. Triton, DeepSpeed and torch.compile need them at their first start."""
    c_for = cxx_for = headers_for = ""
    for config in configs:
        has_gpu = config.resources.gpus > 0
        if config.engine.fused:
            cxx_for = headers_for = "engine.fused"
            if has_gpu:
                c_for = "engine.fused"
        if config.engine.backend is EngineBackend.deepspeed:
            cxx_for = "engine.backend=deepspeed"
            if not has_gpu or config.engine.offload is not Offload.none:
                headers_for = cxx_for
        if has_gpu and config.rollout.backend is GeneratorBackend.vllm:
            c_for = headers_for = "rollout.backend=vllm"
    return find_compiler_problems(c_for, cxx_for, headers_for)


def check_peft_installed(config: TrialConfig) -> None:
    """Raises `MissingError` if LoRA's library is missing, as in an environment from before this release."""
    if config.model.lora_rank and find_spec("peft") is None:
        raise MissingError(
            f"model.lora_rank={config.model.lora_rank} needs the package peft, which is not installed: "
            f"run {format_install_command('peft')}, or set model.lora_rank=0"
        )


def check_wandb_installed(config: TrialConfig) -> None:
    """Raises `MissingError` if a trial logs to W&B and its client is missing."""
    if config.tracking.wandb and find_spec("wandb") is None:
        raise MissingError(
            "tracking.wandb=true needs the package wandb, which is not installed: run "
            f"{format_install_command('wandb')}"
        )


def check_enough_gpus(config: TrialConfig) -> None:
    """Raises `MissingError` if a trial needs more GPUs than this machine has. Imports torch if it needs any."""
    needed = config.resources.gpus * config.engine.ranks
    if needed <= 0:
        return
    import torch  # here, because most commands do not need it and it takes seconds

    available = torch.cuda.device_count()
    if needed > available:
        per_rank = f" on each of engine.ranks={config.engine.ranks}" if config.engine.ranks > 1 else ""
        requirement = f"the trial needs resources.gpus={config.resources.gpus:g}{per_rank}"
        if not available and torch.version.cuda is None and (driver := read_driver_version()):
            remedies = ["run `make install-gpu`", *(finding.text for finding in find_old_driver(driver, LOCKED_CUDA))]
            raise MissingError(f"{requirement}, and this PyTorch is built without CUDA: {'. Also, '.join(remedies)}")
        advice = "use a machine with enough GPUs"
        if shutil.which("sbatch") and read_current_attempt() is None:
            advice += ", or queue a sweep with `minrl submit FILE --slurm`"
        raise MissingError(f"{requirement}, and this machine has {available or 'none'}: {advice}")


def check_gpu_driver(config: TrialConfig) -> None:
    """Raises `MissingError` if the trial reserves GPUs that the driver counts, but that PyTorch cannot use."""
    if config.resources.gpus <= 0:
        return
    import torch  # here, because most commands do not need it and it takes seconds

    if torch.cuda.is_available() or not torch.cuda.device_count():
        return
    cuda, driver = _cuda_major_version() or LOCKED_CUDA, read_driver_version()
    if driver is not None:
        raise_if_fatal(find_old_driver(driver, cuda))
    raise MissingError(
        f"PyTorch cannot start CUDA {cuda} with NVIDIA driver {driver or 'of unknown version'}: check that nvidia-smi "
        f"works and shows CUDA {cuda} or later, or use another machine"
    )


def check_cuda_support(config: TrialConfig) -> None:
    """Raises `MissingError` if the driver or the GPU is too old for PyTorch's CUDA."""
    check_gpu_driver(config)
    if config.resources.gpus <= 0:
        return
    import torch  # as above

    if (
        torch.cuda.is_available()
        and _cuda_major_version() >= 13
        and torch.cuda.get_device_capability(0) < MIN_CAPABILITY_CUDA_13
    ):
        name = torch.cuda.get_device_name(0)
        raise MissingError(
            f"CUDA {_cuda_major_version()} does not support the GPU {name}: use an Ampere GPU or a later one"
        )


def _cuda_major_version() -> int:
    """The major version of PyTorch's CUDA; 0 for a build without CUDA."""
    import torch  # as above

    return int((torch.version.cuda or "0").split(".")[0])


def check_gpu_has_bfloat16(config: TrialConfig) -> None:
    """Raises `MissingError` if the trial would compute in bfloat16 on a GPU that lacks it, such as a T4 or V100."""
    if config.resources.gpus <= 0 or config.engine.dtype is Dtype.float32:
        return
    import torch  # here, because most commands do not need it and it takes seconds

    if not torch.cuda.is_available():
        return
    # torch.cuda.is_bf16_supported also counts a slow emulation, which vLLM rejects.
    if torch.cuda.get_device_capability(0) < MIN_CAPABILITY_BFLOAT16:
        raise MissingError(f"the GPU {torch.cuda.get_device_name(0)} has no bfloat16: use an Ampere GPU or a later one")


def describe_slow_bfloat16(config: TrialConfig) -> str | None:
    """A warning for a trial in bfloat16 on a processor that has to emulate it; None for others."""
    if config.engine.dtype is not Dtype.bfloat16 or config.resources.gpus > 0 or cpu_supports_bfloat16():
        return None
    return (
        "engine.dtype=bfloat16 is slower than float32 on this processor, which has no instructions for it: "
        "set engine.dtype=auto"
    )


@cache
def cpu_supports_bfloat16() -> bool:
    """Whether the processor has bfloat16 instructions; True if that is unknown."""
    try:
        cpu_info = Path("/proc/cpuinfo").read_text()
    except OSError:
        return True
    return bool({"avx512_bf16", "amx_bf16", "bf16"}.intersection(cpu_info.split()))  # "bf16" is ARM's name


def check_models_available(config: TrialConfig) -> None:
    """Raises `MissingError` for a model that is neither here nor on the Hub, and `ConfigError` for a bad name."""
    path = config.model.path
    if path is not None and find_local_model_folder(path) is None:
        check_model_on_hub(path)
    for name, other in config.model.other_paths.items():
        with rename_model_path_in_errors(name):
            if find_local_model_folder(other) is None:
                check_model_on_hub(other)


def resolve_frozen_model_path(name: str, path: str) -> Path:
    """The folder or hub name of a model in `model.others`. Raises errors like `check_models_available`."""
    with rename_model_path_in_errors(name):
        if (folder := find_local_model_folder(path)) is None:
            check_model_on_hub(path)
    return folder or locate_hub_model(path)


@contextmanager
def rename_model_path_in_errors(name: str) -> Iterator[None]:
    """Replaces ``model.path`` by ``model.others.NAME`` in the message of a `ConfigError` from the block."""
    try:
        yield
    except ConfigError as error:
        text = str(error).replace("model.path", f"model.others.{name}").removesuffix(", or null for the toy base")
        raise type(error)(text) from error


def find_local_model_folder(path: str | None) -> Path | None:
    """The folder in `model.path`; None for a name on the hub, and for the toy model.

    Raises `ConfigError` for a folder without a model, and for a name that is neither a folder nor possible on the hub.
    """
    if path is None:
        return None
    folder = parse_user_path(path, "model.path")
    if folder.is_dir():
        if (folder / "policy" / "config.json").is_file():
            raise ConfigError(
                f"model.path={path} is the folder of a trial, whose model is in model.path={folder / 'policy'}"
            )
        check_adapter_merged(folder)
        if not (folder / "config.json").is_file():
            raise ConfigError(f"model.path={folder} holds no config.json: give a folder in Hugging Face format")
        return folder.resolve()
    if not is_hub_model(path):
        raise ConfigError(
            f"model.path={path!r} is neither a folder nor a model of the Hugging Face hub: give an existing folder, a "
            "hub name, or null for the toy base"
        )
    return None


def is_adapter_of_policy(folder: Path) -> bool:
    """Whether `folder` is the adapter inside a policy that minrl has saved."""
    return folder.name == ADAPTER_DIR and (folder.parent / "tokenizer_config.json").is_file()


def check_adapter_merged(folder: Path) -> None:
    """Raises `ConfigError` for a folder of peft, a LoRA trial or its policy if it has an adapter without the model."""
    if (folder / "adapter_config.json").is_file() and not (folder / "config.json").is_file():
        if is_adapter_of_policy(folder):
            raise ConfigError(f"{folder} holds only the adapter of a policy: give {folder.parent}")
        raise ConfigError(
            f"{folder} is a peft adapter, and minrl merges only those of its own trials. Call peft's "
            "merge_and_unload(), and save the result with its tokenizer (docs/reference/files.md)"
        )
    for policy in (folder, folder / "policy"):
        if (policy / ADAPTER_DIR / "adapter_config.json").is_file() and not (policy / "config.json").is_file():
            raise ConfigError(
                f"{policy} holds a LoRA adapter without its model: run `minrl model merge {shlex.quote(str(policy))}`"
            )


@cache
def check_model_on_hub(name: str) -> None:
    """Raises `MissingError` unless `name` is a model in the cache of the Hugging Face Hub, or can be downloaded."""
    if is_in_hub_cache(name, "config.json"):
        return
    reason = why_not_on_hub("models", name)
    if reason is not None:
        raise MissingError(f"model.path={name!r} is not a folder here, and {reason}")
