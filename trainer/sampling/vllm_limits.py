"""Checks what vLLM would reject only after minutes of loading, or of training a toy model. Does not import vLLM."""

from collections.abc import Sequence
from functools import cache
from importlib.util import find_spec
from pathlib import Path

from minrl.core.errors import ConfigError


def check_vllm_architecture(names: Sequence[str]) -> None:
    """Raises `ConfigError` if vLLM supports none of the `architectures` of a model, and cannot use transformers' class.

    `names` are from config.json. Without names or without vLLM, nothing can be checked.
    """
    registry = _read_vllm_registry_source()
    if not names or registry is None or any(f'"{name}"' in registry for name in names):
        return
    # Imported here because it takes seconds, and nearly every model is in vLLM's own list.
    import transformers

    classes = [getattr(transformers, name, None) for name in names]
    if not any(model_class is not None and _is_vllm_compatible_class(model_class) for model_class in classes):
        raise ConfigError(f"vLLM has no model {' or '.join(names)}: set rollout=transformers, or take another model")


def _is_vllm_compatible_class(model: type) -> bool:
    """Whether vLLM can run transformers' own class. It decides this in ``_try_resolve_transformers``."""
    return any(
        getattr(model, name, lambda: False)() for name in ("is_backend_compatible", "_can_set_attn_implementation")
    )


@cache
def _read_vllm_registry_source() -> str | None:
    """The source file in which vLLM lists its models, because importing it takes ten seconds."""
    spec = find_spec("vllm")
    file = (
        None if spec is None or spec.origin is None else Path(spec.origin).parent / "model_executor/models/registry.py"
    )
    return file.read_text() if file is not None and file.is_file() else None
