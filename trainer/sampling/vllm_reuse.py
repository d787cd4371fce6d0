"""Hands a running vLLM engine from one sampler to the next, because a start takes longer than most evaluations.

A process has at most one engine, so this module holds it while no sampler does. It imports neither vLLM nor PyTorch.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minrl.trainer.sampling.vllm_engine import VllmEngine
    from minrl.trainer.sampling.vllm_settings import EngineRequest

log = logging.getLogger(__name__)


@dataclass
class _KeptEngine:
    num_blocks: int = 0
    engine: VllmEngine | None = None


_kept = _KeptEngine()


@contextmanager
def keep_vllm_running() -> Iterator[None]:
    """During the block, an engine outlives its sampler. It ends with the outermost of these blocks."""
    _kept.num_blocks += 1
    try:
        yield
    finally:
        _kept.num_blocks -= 1
        if not _kept.num_blocks:
            close_kept_engine()


def take_kept_engine(request: EngineRequest) -> VllmEngine | None:
    """The kept engine, without weights, if it can serve `request`. Otherwise it ends, to make room for a new one."""
    if _kept.engine is not None and not _kept.engine.settings.can_serve(request):
        log.info("vLLM starts again, for another model, other settings or longer prompts")
        close_kept_engine()
    engine, _kept.engine = _kept.engine, None
    return engine


def release_engine(engine: VllmEngine) -> None:
    """Keeps the engine for the next sampler inside `keep_vllm_running`, and ends it elsewhere."""
    if not _kept.num_blocks or engine.has_failed:
        engine.close()
        return
    engine.forget_weights()
    _kept.engine = engine


def close_kept_engine() -> None:
    engine, _kept.engine = _kept.engine, None
    if engine is not None:
        engine.close()
