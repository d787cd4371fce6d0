"""Ends vLLM's requests at stop strings.

vLLM's own `stop` needs its tokenizer, and misses a string that begins in a response prefix. So this module steps the
engine and aborts a request after its last token, as vLLM does for its own stop strings.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from minrl.trainer.sampling.multi_turn.stopping import StopCheck

if TYPE_CHECKING:
    from vllm.logprobs import FlatLogprobs


@dataclass
class StreamedCompletion:
    """The fields of vLLM's `CompletionOutput` that minrl reads."""

    logprobs: FlatLogprobs | None
    token_ids: list[int] = field(default_factory=list)
    finish_reason: str | None = None


def generate_until_stop(
    llm: Any, prompts: Sequence[Mapping[str, Any]], params: Sequence[Any], checks: Sequence[StopCheck | None]
) -> list[StreamedCompletion]:
    """Like `LLM.generate`, with one completion for each prompt, which also ends when its check says so."""
    from vllm.logprobs import FlatLogprobs
    from vllm.sampling_params import RequestOutputKind

    engine = llm.llm_engine
    running: dict[str, tuple[StreamedCompletion, StopCheck | None]] = {}
    completions = []
    try:
        for prompt, settings, check in zip(prompts, params, checks, strict=True):
            request_id = str(next(llm.request_counter))
            settings.output_kind = RequestOutputKind.DELTA
            completions.append(StreamedCompletion(logprobs=None if settings.logprobs is None else FlatLogprobs()))
            running[request_id] = (completions[-1], check)
            engine.add_request(request_id, {"type": "token", **prompt}, settings)
        while engine.has_unfinished_requests():
            for output in engine.step():
                completion, check = running[output.request_id]
                [delta] = output.outputs  # at most one token, because minrl does not use speculative decoding
                completion.token_ids += delta.token_ids
                completion.finish_reason = delta.finish_reason
                if completion.logprobs is not None and delta.token_ids:
                    completion.logprobs.extend(delta.logprobs)
                if check is not None and delta.token_ids and check(completion.token_ids):
                    completion.finish_reason = "stop"
                    engine.abort_request([output.request_id])
    except BaseException:
        engine.abort_request(list(running))
        raise
    return completions
