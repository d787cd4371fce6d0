"""Models of the Hugging Face Hub that have a short name in minrl."""

from pathlib import Path

from minrl.core.errors import ConfigError, did_you_mean

HUB_NAMES = {"smollm2_135m": "HuggingFaceTB/SmolLM2-135M-Instruct"}  # short name: name on the Hub


def resolve_hub_name(name: str) -> str:
    """The Hub's name of a model with this short name. Raises `ConfigError` for an unknown one."""
    if name not in HUB_NAMES:
        known = list(HUB_NAMES)
        raise ConfigError(f"unknown model {name!r}{did_you_mean(name, known)}; known: {', '.join(known)}")
    return HUB_NAMES[name]


def fetched_model_folder(name: str, runs_dir: Path) -> Path:
    """Where `minrl model fetch` puts a model with this short name."""
    return runs_dir / "models" / name
