"""The thresholds that `paper_qwen_7b` crosses, and how the tests scale them, so that a tiny model crosses them too.

The scaling is the default of all tests with DeepSpeed, on all ranks. `tests.miniature.preload` installs it in pytest,
in the fork server, and in each process with `SITE` first on its PYTHONPATH. All ranks of a trial need the same values,
or their collectives do not match.

Scaled: `ZERO_THRESHOLDS`, `MINRL_THRESHOLDS` and `VLLM_OPTIONS`. Two behaviours of a GPU come with them. Each pass
has the same number of logit chunks, so ZeRO-3 prefetches weights. At the scale `paper_qwen_7b`, vLLM gets its weights
just before it samples, as after its sleep. Other tests cover the copy after each update.

Scaled only by `tests.miniature.model`, because it belongs to a model's files:
- The base model has 4 safetensors files of at most 4 GB.

Not scaled, because 7B does not cross them:
- transformers splits a saved model at 50 GB (`max_shard_size`). The policy has 15 GB, or 30 GB in float32.
- DeepSpeed's `stage3_model_persistence_threshold` has no limit, and its NVMe buffers are not used.
- ZeRO-0 reduces 5e8 values at a time (`MEMORY_OPT_ALLREDUCE_SIZE`), but 7B needs ZeRO.

Not scaled, because their own tests cross them on one process:
- `MIN_CACHED_BYTES` of file hashes, and `MAX_PER_BATCH` of MLflow.

Cannot be scaled, so not tested:
- Sizes above 2**31 bytes: the float32 embedding has 2.18 GB, and a rank's checkpoint file has 15 GB. These limits are
  integer types in gloo, pickle and zip.
- NCCL's buffers and algorithms, and DeepSpeed's CUDA streams, which overlap communication with computation.
- vLLM's CUDA graphs, and the memory of its sleep mode.
- Time limits: 10 minutes for a collective and for joining, and 180 s for a heartbeat. A tiny trial spends its time on
  imports, which do not shrink with the model. Scaled limits would fail on a busy machine.
"""

import os
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import wraps
from importlib import import_module
from types import ModuleType
from typing import Any, NamedTuple
from unittest import mock

from tests import vllm_on_cpu
from tests.strict_collectives import enforce_nccl_rules

SITE = os.path.join(os.path.dirname(__file__), "site")


class ModelSize(NamedTuple):
    """Numbers of values."""

    parameters: int
    largest_matrix: int
    hidden_size: int


QWEN_7B = ModelSize(parameters=7_615_616_512, largest_matrix=152_064 * 3584, hidden_size=3584)

# The keys of DeepSpeed's configuration, each with its default in deepspeed/runtime/zero/config.py, and with the size
# of the model that it shrinks with. Test models have few layers, so a single factor would not do: their largest matrix
# would exceed the limit of live parameters, and ZeRO-3 would never prefetch.
ZERO_THRESHOLDS = {
    # ZeRO-1 to 3 reduce gradients in the middle of a backward pass, and the largest matrix fits into no bucket.
    "reduce_bucket_size": (500_000_000, "largest_matrix"),
    # ZeRO-1 and 2 gather the updated weights in parts.
    "allgather_bucket_size": (500_000_000, "parameters"),
    # ZeRO-3 splits a rank's optimizer state. At 7B, this happens with fewer than 8 ranks.
    "sub_group_size": (1_000_000_000, "parameters"),
    # ZeRO-3 prefetches only the next few weights, and stops if it holds too many.
    "stage3_prefetch_bucket_size": (50_000_000, "largest_matrix"),
    "stage3_max_live_parameters": (1_000_000_000, "largest_matrix"),
    # ZeRO-3 releases a weight between the forward and the backward pass.
    "stage3_max_reuse_distance": (1_000_000_000, "parameters"),
}
# `MAX_PERSISTENT_NUMEL` of minrl, 10,000: ZeRO-3 shards all matrices, and no vector. It shrinks with the hidden size.
PERSISTENCE_KEY = "stage3_param_persistence_threshold"
# With offloading, ZeRO-3 computes a gradient's norm in parts (`_constant_buffered_norm2` in stage3.py).
NORM_BUFFER_SIZE = 250_000_000


class Threshold(NamedTuple):
    """A constant of minrl, with its real value and its value in tests."""

    module: str
    name: str
    real: int
    scaled: int


# These limit responses, problems and tokens. Tests have a few dozen of them, whatever the model's size.
MINRL_THRESHOLDS = (
    # A chunk of 1,024 tokens has 5 slices on a GPU (2**25 logits). Here a slice has 5 tokens of the toy vocabulary.
    Threshold("minrl.trainer.models.head", "LOGITS_PER_SLICE_CPU", 2**19, 2**9),
    # Without flash-attn, a pass of 8,192 tokens is too large for one attention mask.
    Threshold("minrl.trainer.models.tree_attention", "MAX_MASKED_NODES", 1024, 8),
    # With LoRA, each merged matrix is large enough to go through a file.
    Threshold("minrl.trainer.models.lora_files", "MIN_MAPPED_NUMEL", 2**20, 2**6),
    # The final evaluation takes several calls of the sampler. With vLLM, `RESPONSES_PER_RANK` sets their size.
    Threshold("minrl.config.sampling", "MIN_PROBLEMS_PER_CALL", 128, 4),
    Threshold("minrl.config.sampling", "RESPONSES_PER_RANK", 8192, 8),
)
# A rank samples 512 responses in a step and 8,192 in an evaluation, so most wait. A GPU runs 256 or more responses at
# once. `tests.vllm_on_cpu` scales the prompt tokens that it processes at once, in all tests.
VLLM_OPTIONS = {"max_num_seqs": 16}

_engine_patches = ExitStack()  # from the start of a DeepSpeed engine to its end


def build_python_path(*folders: object) -> str:
    """A PYTHONPATH of `folders`, whose processes scale the thresholds."""
    return os.pathsep.join([SITE, *map(str, folders)])


def install_scaling() -> None:
    """Scales the thresholds of each DeepSpeed trial in this process, enforces NCCL's rules, and lets vLLM run.

    It imports no library, so a start stays quick.
    """
    if any(isinstance(finder, _ImportPatcher) for finder in sys.meta_path):
        return
    patches = {
        "deepspeed": _patch_deepspeed,
        "minrl.trainer.engines.deepspeed_shard": _patch_shard,
        "minrl.trainer.engines.distributed.process_group": enforce_nccl_rules,
        "minrl.trainer.sampling.build": _patch_sampler_start,
        **vllm_on_cpu.PATCHES,
    }
    sys.meta_path.insert(0, _ImportPatcher(patches))
    for name in patches.keys() & sys.modules.keys():
        patches[name](sys.modules[name])


def scale_zero_config(zero: dict[str, Any], size: ModelSize) -> dict[str, Any]:
    """The `zero_optimization` of DeepSpeed's configuration, for a model of this size."""
    scaled = {key: _scale(zero.get(key, real), size, by) for key, (real, by) in ZERO_THRESHOLDS.items()}
    if PERSISTENCE_KEY in zero:
        scaled[PERSISTENCE_KEY] = _scale(zero[PERSISTENCE_KEY], size, "hidden_size")
    return zero | scaled


def _scale(real: int, size: ModelSize, by: str) -> int:
    """An even number, because DeepSpeed aligns its buckets."""
    return 2 * max(1, real * getattr(size, by) // getattr(QWEN_7B, by) // 2)


def _patch_deepspeed(deepspeed: ModuleType) -> None:
    initialize = deepspeed.initialize

    @wraps(initialize)
    def initialize_scaled(*, model: Any, config: dict[str, Any], **options: Any) -> Any:
        counts = [parameter.numel() for parameter in model.parameters()]
        size = ModelSize(sum(counts), max(counts), model.policy.config.get_text_config().hidden_size)
        zero = scale_zero_config(config["zero_optimization"], size)
        compute_norm = deepspeed.runtime.zero.stage3.DeepSpeedZeroOptimizer_Stage3._constant_buffered_norm2
        compute_norm.__defaults__ = (_scale(NORM_BUFFER_SIZE, size, "largest_matrix"),)
        return initialize(model=model, config=config | {"zero_optimization": zero}, **options)

    import_module("deepspeed.runtime.zero.stage3")
    deepspeed.initialize = initialize_scaled


def _patch_shard(module: ModuleType) -> None:
    shard_class = module.DeepSpeedShard
    start, close = shard_class.__init__, shard_class.close

    @wraps(start)
    def start_scaled(shard: Any, policy: Any, reference: Any, config: Any, *arguments: Any) -> None:
        start(shard, policy, reference, config, *arguments)
        _engine_patches.close()
        _set_thresholds(_engine_patches, MINRL_THRESHOLDS)
        _replace(_engine_patches, shard, "_min_chunks", module.count_logit_chunks(config.engine))
        build = sys.modules.get("minrl.trainer.trial.build")  # only rank 0 needs it
        if build and config.scale == "paper_qwen_7b":
            _replace(_engine_patches, build, "uses_vllm_sleep", lambda _: True)

    @wraps(close)
    def close_and_restore(shard: Any) -> None:
        _engine_patches.close()
        close(shard)

    shard_class.__init__, shard_class.close = start_scaled, close_and_restore


def _patch_sampler_start(module: ModuleType) -> None:
    build_sampler = module.build_sampler

    @wraps(build_sampler)
    def build_scaled_sampler(config: Any, *arguments: Any, **options: Any) -> Any:
        with mock.patch.dict(
            vllm_on_cpu.CPU_OPTIONS, VLLM_OPTIONS if config.engine.backend.name == "deepspeed" else {}
        ):
            return build_sampler(config, *arguments, **options)

    module.build_sampler = build_scaled_sampler


def _set_thresholds(patches: ExitStack, thresholds: Sequence[Threshold]) -> None:
    for threshold in thresholds:
        _replace(patches, import_module(threshold.module), threshold.name, threshold.scaled)


def _replace(patches: ExitStack, owner: object, name: str, value: object) -> None:
    patches.callback(setattr, owner, name, getattr(owner, name))
    setattr(owner, name, value)


class _ImportPatcher:
    """A finder for `sys.meta_path` that calls a function with a module, right after its import."""

    def __init__(self, patches: dict[str, Callable[[ModuleType], None]]) -> None:
        self._patches = patches
        self._searching: set[str] = set()  # another finder of this kind asks all finders again

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        # minrl puts its own finder first, which would then load its modules without a patch.
        sys.meta_path.insert(0, sys.meta_path.pop(sys.meta_path.index(self)))
        if name not in self._patches or name in self._searching:
            return None
        self._searching.add(name)
        try:
            spec = next(filter(None, (finder.find_spec(name, path, target) for finder in sys.meta_path)), None)
        finally:
            self._searching.remove(name)
        if spec is not None:
            load = spec.loader.exec_module

            def load_and_patch(module: ModuleType) -> None:
                load(module)
                self._patches[name](module)

            spec.loader.exec_module = load_and_patch
        return spec
