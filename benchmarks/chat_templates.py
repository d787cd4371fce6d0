"""Compares minrl's tokens between turns with those of public chat templates.

    python -m benchmarks.chat_templates FOLDER    # with .jinja files, such as chat_templates/ of TRL's package

Each template gets SmolLM2's vocabulary and its own special tokens. So the test covers the template, and not the
tokenizer of its model.
"""

import re
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError
from minrl.core.rollout import PlayedTurn, Problem, ToolCall
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.models.prompts import render_chat, template_supports_tools
from minrl.trainer.sampling.multi_turn.chat_format import CLOSING_TOKENS, ChatFormat
from minrl.trainer.sampling.multi_turn.check import build_chat_format
from minrl.trainer.tasks.calculator import add

VOCABULARY = "HuggingFaceTB/SmolLM2-135M-Instruct"
SKIPPED_TEMPLATES = re.compile(r"training|_v\d+$|vl|llava|idefics")  # TRL's own variants, further revisions, and images
SPECIAL_TOKEN_PATTERN = re.compile("<\\|\\w+\\|>|<\\w+_of_turn>|<turn\\|>|<\uff5c[^\uff5c]+\uff5c>|</s>|</assistant>")
EOS_TOKEN_PATTERN = re.compile("</s>|</assistant>|end.of.sentence|END_OF_TURN|<\\|eot\\|>|end_sampling")
PROBLEM = Problem("sum", "What is 1 + 2?", "3", "", "")
CALL = {"id": "call00000", "type": "function", "function": {"name": "add", "arguments": {"a": 1, "b": 2}}}
WITH_REPLY = [{"role": "assistant", "content": "It is 3."}, {"role": "user", "content": "Are you sure?"}]
WITH_RESULT: list[dict[str, Any]] = [
    {"role": "assistant", "content": "", "tool_calls": [CALL]},
    {"role": "tool", "tool_call_id": "call00000", "name": "add", "content": "3"},
]


class TemplateUnderTest:
    """One chat template, for a task with or without a tool."""

    def __init__(self, file: Path, tools: list[Any]) -> None:
        text = file.read_text()
        self.tokenizer = load_tokenizer(VOCABULARY)
        self.tokenizer.chat_template = text
        specials = sorted({*SPECIAL_TOKEN_PATTERN.findall(text), self.tokenizer.eos_token})
        self.tokenizer.add_special_tokens({"additional_special_tokens": specials})
        eos_tokens = [token for token in specials if token in CLOSING_TOKENS or EOS_TOKEN_PATTERN.search(token)]
        if file.stem.startswith("glm"):  # the next role ends its turn
            eos_tokens.append("<|user|>")
        self.ends = self.tokenizer.convert_tokens_to_ids(eos_tokens)
        self.dialogue: ChatFormat = build_chat_format(
            SimpleNamespace(tools=tools), TaskConfig(), self.tokenizer, self.ends
        )

    def compare(self, turn: PlayedTurn, messages: list[dict[str, Any]]) -> str:
        """Returns "equal" if the rendered conversation ends with an EOS token and minrl's tokens between turns."""
        conversation_ids = self.tokenizer.encode(
            render_chat(self.tokenizer, [*PROBLEM.messages, *messages]), add_special_tokens=False
        )
        for eos_id in self.ends:
            tokens = [eos_id, *self.dialogue.encode_between_turns(PROBLEM, turn, eos_id)]
            if conversation_ids[-len(tokens) :] == tokens:
                return "equal"
        return "differs"


def check_template_file(file: Path) -> tuple[str, str, str]:
    """The results after a reply and after a call, and whether the template rewrites earlier turns."""
    plain, with_tool = TemplateUnderTest(file, []), TemplateUnderTest(file, [add])
    after_reply = plain.compare(PlayedTurn("", reply="Are you sure?"), WITH_REPLY)
    rewrites = "yes" if any("rewrites" in note for note in plain.dialogue.check_template(PROBLEM)) else "no"
    if not template_supports_tools(with_tool.tokenizer):
        return after_reply, "has no tools", rewrites
    try:
        list(with_tool.dialogue.check_template(PROBLEM))
    except ConfigError:
        return after_reply, "needs a response template", rewrites
    return after_reply, with_tool.compare(PlayedTurn("", (ToolCall("add", result="3"),)), WITH_RESULT), rewrites


def main(folder: str) -> None:
    names: dict[tuple[str, str, str], list[str]] = {}
    for file in sorted(Path(folder).glob("*.jinja")):
        if not SKIPPED_TEMPLATES.search(file.stem):
            names.setdefault(check_template_file(file), []).append(file.stem)
    print("| After a reply | After a call | Rewrites earlier turns | Templates |\n|---|---|---|---|")
    for results, templates in sorted(names.items()):
        print(f"| {' | '.join(results)} | {', '.join(templates)} |")


if __name__ == "__main__":
    main(*sys.argv[1:])
