"""Models of the Hugging Face Hub that have a short name in minrl."""

from __future__ import annotations

from pathlib import Path

from minrl.core.errors import ConfigError, nearest

ON_THE_HUB = {"smollm2_135m": "HuggingFaceTB/SmolLM2-135M-Instruct"}  # short name: name on the Hub

# Earlier releases installed a quantized copy of such a model in the runs folder. Trials that started with a copy record
# its short name as `model.fetched`, and resume with it. Their ids contain the SHA-256 of the file that the copy was
# made from.
COPIES = {"smollm2_135m": "b179c9523d0e6a0f98a330c7562b682750a6f8c8c15e5bc70ea373728110db53"}
COPY_RECORD = "fetched.json"  # in the folder of a copy


def hub_name(name: str, setting: str = "model") -> str:
    """The Hub's name of a model with this short name.

    Raises `ConfigError` for an unknown one, and names `setting` in the message.
    """
    if name not in ON_THE_HUB:
        known = list(ON_THE_HUB)
        raise ConfigError(f"unknown {setting} {name!r}{nearest(name, known)}; known: {', '.join(known)}")
    return ON_THE_HUB[name]


def place_of(name: str, runs_dir: Path) -> Path:
    """Where `minrl model fetch` puts a model with this short name."""
    return runs_dir / "models" / name


def has_copy(path: str, runs_dir: Path) -> bool:
    """Whether an earlier release installed a copy of this model of the Hub in `runs_dir`."""
    return any(path == ON_THE_HUB[name] and (place_of(name, runs_dir) / COPY_RECORD).is_file() for name in COPIES)
