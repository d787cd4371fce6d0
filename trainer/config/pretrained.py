"""Models of the Hugging Face Hub that have a short name in minrl."""

from __future__ import annotations

from pathlib import Path

from minrl.core.errors import ConfigError, did_you_mean

HUB_NAMES = {"smollm2_135m": "HuggingFaceTB/SmolLM2-135M-Instruct"}  # short name: name on the Hub

# Earlier releases installed a quantized copy of such a model in the runs folder. Trials that started with a copy record
# its short name as `model.fetched`, and resume with it. Their ids contain the SHA-256 of the file that the copy was
# made from.
LEGACY_COPY_HASHES = {"smollm2_135m": "b179c9523d0e6a0f98a330c7562b682750a6f8c8c15e5bc70ea373728110db53"}
LEGACY_COPY_FILE = "fetched.json"  # in the folder of a copy


def resolve_hub_name(name: str, setting: str = "model") -> str:
    """The Hub's name of a model with this short name.

    Raises `ConfigError` for an unknown one, and names `setting` in the message.
    """
    if name not in HUB_NAMES:
        known = list(HUB_NAMES)
        raise ConfigError(f"unknown {setting} {name!r}{did_you_mean(name, known)}; known: {', '.join(known)}")
    return HUB_NAMES[name]


def fetched_model_folder(name: str, runs_dir: Path) -> Path:
    """Where `minrl model fetch` puts a model with this short name."""
    return runs_dir / "models" / name


def has_legacy_model_copy(path: str, runs_dir: Path) -> bool:
    """Whether an earlier release installed a copy of this model of the Hub in `runs_dir`."""
    return any(
        path == HUB_NAMES[name] and (fetched_model_folder(name, runs_dir) / LEGACY_COPY_FILE).is_file()
        for name in LEGACY_COPY_HASHES
    )
