"""The rules of a task's episodes for one model: its tools, replies, stop conditions and limits."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.config import TrialConfig
from minrl.trainer.custom_code.stop_signals import has_custom_grading
from minrl.trainer.custom_code.tools import is_multi_turn_task
from minrl.trainer.models.build import load_hf_config, load_tokenizer
from minrl.trainer.models.eos_tokens import (
    decode_response,
    find_turn_end_tokens,
    get_eos_token_ids,
    read_generation_config,
)
from minrl.trainer.models.prompt_lengths import LengthLimits, compute_length_limits, get_context_length
from minrl.trainer.sampling.multi_turn.check import build_chat_format, get_stop_strings
from minrl.trainer.sampling.multi_turn.stopping import StopCondition
from minrl.trainer.sampling.multi_turn.tool_execution import EnvironmentRunner

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

log = logging.getLogger(__name__)


class EpisodeRules:
    """What an episode depends on, besides the policy. The files in `model` are read on first use.

    longest: the tokens of the longest prompt. warn: gets a line about a tool that has failed.
    """

    def __init__(
        self,
        config: TrialConfig,
        task: object,
        model: Path | str,
        longest: int = 0,
        warn: Callable[[str], None] = lambda line: None,
    ) -> None:
        self._config = config
        self._model = model
        self._max_prompt_tokens = longest
        self._warn = warn
        self.max_turns = config.task.max_turns
        self.max_response_length = config.rollout.max_response_length
        self.is_custom = has_custom_grading(task, config.task)
        self.has_turns = is_multi_turn_task(task, config.task)
        self.stops = get_stop_strings(task, config.task)
        self.replies = EnvironmentRunner(task, config.task, self._report_warning)
        self.has_environment = self.has_turns or self.replies.has_hooks
        if self.has_turns:
            self.dialogue = build_chat_format(task, config.task, self.tokenizer, self.eos_ids)

    @cached_property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        """The model's tokenizer, whose prompts describe the task's tools."""
        return load_tokenizer(self._model, self._config.model.template_arguments)

    @cached_property
    def eos_ids(self) -> tuple[int, ...]:
        """The model's EOS tokens."""
        hf_config = load_hf_config(self._model)
        return get_eos_token_ids(read_generation_config(self._model, hf_config), hf_config, self.tokenizer)

    @cached_property
    def stop_tokens(self) -> tuple[int, ...]:
        """The tokens that end a turn, but are no EOS tokens. Plain single-turn tasks have none, as in verl and TRL."""
        if not (self.has_environment or self.stops):
            return ()
        return tuple(token for token in find_turn_end_tokens(self.tokenizer) if token not in self.eos_ids)

    @cached_property
    def turn_end_tokens(self) -> tuple[int, ...]:
        return self.eos_ids + self.stop_tokens

    @cached_property
    def stop_condition(self) -> StopCondition:
        return StopCondition(self.tokenizer, self.turn_end_tokens, self.stops)

    @cached_property
    def length_limits(self) -> LengthLimits:
        """The length limits for sampling."""
        return self._compute_length_limits(self._max_prompt_tokens)

    @cached_property
    def scoring_length_limits(self) -> LengthLimits:
        """The length limits for prompts that are only scored."""
        return self._compute_length_limits(0)

    def _compute_length_limits(self, longest: int) -> LengthLimits:
        return compute_length_limits(
            self._config.rollout, get_context_length(load_hf_config(self._model)), str(self._model), longest
        )

    def decode_turn(self, tokens: Sequence[int]) -> str:
        return decode_response(self.tokenizer, tokens, self.turn_end_tokens)

    def _report_warning(self, line: str) -> None:
        log.warning("warning: %s", line)
        self._warn(line)
