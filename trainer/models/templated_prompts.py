"""Recognises prompts that already have a chat template, as in the files of TinyZero and Logic-RL. Pure."""

import re
from collections.abc import Mapping

TEMPLATE_MARK = re.compile(r"<\|(?:im_start|start_header_id|user)\|>|<\uff5cUser\uff5c>|<start_of_turn>|\[INST\]")
BOS_MARK = re.compile(r"<s>|<bos>|<\|(?:begin_of_text|startoftext|endoftext)\|>|<\uff5cbegin")
_FIRST_MARK = re.compile(r"\s*(?:<[^<>\s]{1,40}>|\[(?:INST|SYSTEM_PROMPT|gMASK)\])")
_ASSISTANT_STARTS = re.compile(
    r"<\|(?:im_start|start_header_id|header_start|start_of_role|start)\|>\s?assistant|<\|assistant\|>"
    r"|<\uff5cAssistant\uff5c>|(?:<start_of_turn>|<\|turn>)model|\[/INST\]"
)
_TURN_ENDS = re.compile(r"<\|(?:im_end|eot_id|eot|end|user)\|>|<end_of_turn>|<turn\|>|</s>|<\uff5cend")


def is_templated_prompt(text: str) -> bool:
    """Whether the text is a whole chat that ends inside the assistant's turn."""
    if _FIRST_MARK.match(text):
        *before, response = _ASSISTANT_STARTS.split(text)
        if before:
            return not _TURN_ENDS.search(response)
    # The template of DeepSeek-R1-Zero has no special tokens.
    start, _, response = text.rpartition("Assistant:")
    return ("User:" in start or "Human:" in start) and (not response.strip() or response.rstrip().endswith("<think>"))


def describe_templated_prompts(source: object, count: int, is_ignored: Mapping[str, bool]) -> str:
    """The note on a dataset in which `count` prompts already have a chat template.

    `is_ignored` maps parameters of the task to whether these prompts ignore them.
    """
    left_out = "".join(f" or task.params.{name}" for name in is_ignored if is_ignored[name])
    return (
        f"{source}: {count:,} prompts already have a chat template. The model gets them as they are, without its own "
        f"template{left_out}"
    )
