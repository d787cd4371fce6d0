"""Question answering with search, in the style of Search-R1.

The model continues plain text, searches a local corpus, and is graded by exact match.
The facts are made up, so the model cannot know them from pretraining.
"""

import csv
import re
from functools import cache

from minrl import Problem, ToolError, Verdict

# Keep the space after each call. Without it, the model would write "][" as one token.
PROMPT = """Search for the facts, then answer the question.

Question: What was the job of the founder of Ostrey?
[search('Ostrey')] [Ostrey was founded by Nora Quill. It exports tin.]
[search('Nora Quill')] [Nora Quill was a nurse, born in 1802.]
<answer>nurse</answer>

Question: What does Pellam export?
[search('Pellam')] [Pellam was founded by Otto Rusk. It exports rice.]
<answer>rice</answer>

Question: {question}
"""


@cache
def read_rows(file):
    with open(file, encoding="utf-8", newline="") as lines:
        return list(csv.DictReader(lines))


def split_words(text):
    return re.findall(r"\w+", text.lower())


# `corpus` and `top_k` come from task.tool_params. The model does not see them.
def search(query: str, corpus: str, top_k: int) -> str:
    """Returns the passages that share the most words with the query.

    Args:
        query: A name or a few keywords.
    """
    keywords = set(split_words(query))

    def count_matches(passage):
        words = split_words(f"{passage['title']} {passage['text']}")
        return sum(word in keywords for word in words)

    passages = [passage for passage in read_rows(corpus) if count_matches(passage)]
    if not passages:
        raise ToolError("nothing found")
    passages.sort(key=count_matches, reverse=True)
    return " ".join(passage["text"] for passage in passages[:top_k])


class SearchQA:
    """questions: a CSV file with the columns split, hops, question and answer."""

    DATA = ("questions",)  # this file's content counts in the trial's id
    tools = (search,)
    stops = (")]", "</answer>")  # in plain text, the model writes no EOS token there

    def __init__(self, questions):
        self.rows = read_rows(questions)

    def train(self):
        return [build_problem(row) for row in self.rows if row["split"] == "train"]

    def heldout(self):
        return [build_problem(row) for row in self.rows if row["split"] == "heldout"]

    def verify(self, problem, response):
        answer = re.search(r"<answer>(.*?)</answer>", response, re.DOTALL)
        if answer is None:
            return Verdict.unparsable
        is_right = split_words(answer[1]) == split_words(problem.answer)
        return Verdict.correct if is_right else Verdict.wrong


def build_problem(row):
    return Problem(
        id=row["question"],
        prompt=PROMPT.format(question=row["question"]),
        answer=row["answer"],
        split_set="towns",
        difficulty=f"{row['hops']}_hop",
        chat=False,
    )
