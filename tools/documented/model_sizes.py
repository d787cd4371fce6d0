"""The manual's table of the models that fit on one and on eight GPUs, from the forecast."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory

from minrl.config.accelerators import ACCELERATORS
from minrl.config.compose import compose
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus, find_gpu_misfit

GPU = "h100-80gb"
SIZES = ("hidden_size", "intermediate_size", "num_hidden_layers", "num_attention_heads", "tie_word_embeddings")
QWEN3 = {"model_type": "qwen3", "vocab_size": 151936, "num_key_value_heads": 8, "head_dim": 128}
MODELS = {
    "0.6B": (1024, 3072, 28, 16, True),
    "1.7B": (2048, 6144, 28, 16, True),
    "4B": (2560, 9728, 36, 32, True),
    "8B": (4096, 12288, 36, 32, False),
    "14B": (5120, 17408, 40, 40, False),
    "32B": (5120, 25600, 64, 64, False),
}
LIMITS = (4096, 32768)
ZERO3 = ["engine=deepspeed_zero3", "engine.ranks=8"]
COLUMNS = {
    "One GPU": [],
    "One GPU, LoRA": ["model.lora_rank=32"],
    "Eight GPUs": ZERO3,
    "Eight GPUs, LoRA": [*ZERO3, "model.lora_rank=32"],
}


def format_reference() -> str:
    lines = [f"| Limit of a response | {' | '.join(COLUMNS)} |", "|--:|--:|--:|--:|--:|"]
    with TemporaryDirectory() as folder:
        models = {name: _write_config(Path(folder, name), sizes) for name, sizes in MODELS.items()}
        for limit in LIMITS:
            largest = (
                _find_largest(models, [*each, f"rollout.max_response_length={limit}"]) for each in COLUMNS.values()
            )
            lines.append(f"| {limit:,} tokens | {' | '.join(largest)} |")
    return "\n".join(lines)


def _write_config(folder: Path, sizes: tuple[int, ...]) -> Path:
    folder.mkdir()
    config = QWEN3 | dict(zip(SIZES, sizes, strict=True)) | {"max_position_embeddings": 40960}
    (folder / "config.json").write_text(json.dumps(config))
    return folder


def _find_largest(models: dict[str, Path], settings: list[str]) -> str:
    gpus = AvailableGpus(GPU, ACCELERATORS[GPU].memory_gib)
    for name, path in reversed(models.items()):
        config = compose(
            ["scale=one_gpu", "algorithm=grpo", "task.params.train=mine.csv", f"model.path={path}", *settings]
        )
        if find_gpu_misfit(config, gpus, None) is None:
            return name
    return "none"
