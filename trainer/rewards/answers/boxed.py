r"""Finds the final answer of a solution in its last ``\boxed{}``. Pure; linear in the text's length."""

import re

from minrl.trainer.rewards.answers.notation import find_brace_group_end

MAX_ANSWER_CHARACTERS = 1000  # no reference answer is nearly as long, and parsing time grows with the length
BOX_COMMANDS = (r"\boxed", r"\fbox")
# What stands for the answer in a sentence about its form: nothing, dots, or words such as "your answer here".
PLACEHOLDER = (
    r"(?:[\s~]|\\[ ,;]|\\q?quad){0,9}"
    r"(?:\.{3}|…|\\[lc]?dots|[<\[]?(?i:(?:your[ _]|the )?(?:final[ _])?answer(?:[ _]here)?)[>\]]?)?\s{0,9}"
)
_PLACEHOLDER_BOX = re.compile(
    rf"\\f?box(?:ed)?(?:\s{{0,9}}(?:\{{{PLACEHOLDER}\}}|\{{(?:\\text)?\{{{PLACEHOLDER}\}}\}}|\\\{{\\\}})"
    r"|(?=\s{0,9}(?:\Z|[$`'\",;)]|\.(?!\d)))"
    r"|(?= (?:command|format|macro|notation|tags?|environment|as|and|in|to|for|so|like|around)\b))"
)


def extract_last_boxed(text: str) -> str | None:
    r"""The content of the last ``\boxed{...}`` (or ``\fbox``) in `text`, with balanced braces, and stripped.

    Without braces, as in ``\boxed 7$``, it ends at the next ``$`` or line end, as in the MATH data. None if there is no
    box, if the last one is not closed, or if it has more than MAX_ANSWER_CHARACTERS. Boxes that are empty or have a
    `PLACEHOLDER` are ignored, because they occur in sentences about the form of the answer.
    """
    text = _PLACEHOLDER_BOX.sub("", text)
    start, mark = max((text.rfind(mark), mark) for mark in BOX_COMMANDS)
    if start < 0:
        return None
    rest = text[start + len(mark) : start + len(mark) + MAX_ANSWER_CHARACTERS + 100].lstrip()
    if rest.startswith("{"):
        end = find_brace_group_end(rest, 0)
        content = None if end is None else rest[1 : end - 1]
    else:
        content = _extract_unbraced_content(rest)
    if content is None or len(content) > MAX_ANSWER_CHARACTERS:
        return None
    return content.strip() or None


def _extract_unbraced_content(text: str) -> str:
    return text.partition("\n")[0].partition("$")[0]
