"""The script that scores answers with reasoning-gym. `trainer.tasks.environments.reasoning_gym` starts and ends it.

For each line ``[<dataset>, <settings>, <item>, <answer>]`` it writes the score, a number, or 0 if the scorer raises.
`trainer.rewards.answers.guard` enforces the limits.

Several scorers turn an answer into Python values, with `eval` or with SymPy's parser, which also uses `eval`. Here they
can evaluate only literals, and parse no names of Python's built-in functions. When it is ready, this process can write
no files, start no processes and open no connections.
"""

import ast
import builtins
import json
import math
import re
import sys
from functools import cache
from pathlib import Path
from typing import Any

ROOT = str(Path(__file__).absolute().parents[4])
SELF_TEST_DATASET = ("chain_sum", {"min_terms": 2, "max_terms": 2, "seed": 0, "size": 1})
_NAME = re.compile(r"[^\W\d]\w*")
_ATTRIBUTE = re.compile(r"\.\s*[^\W\d]")
_MODULES_USING_EVAL = (  # these modules call `eval` on an answer
    "reasoning_gym.algorithmic.binary_matrix",
    "reasoning_gym.algorithmic.spiral_matrix",
    "reasoning_gym.algorithmic.string_insertion",
    "reasoning_gym.games.n_queens",
)


def score_request(line: str) -> str:
    name, config, item, text = json.loads(line)
    try:
        score = float(_get_dataset(name, json.dumps(config, sort_keys=True)).score_answer(text, ast.literal_eval(item)))
    except MemoryError, RecursionError:
        raise
    except Exception:
        return "0.0"
    return repr(score) if math.isfinite(score) else "0.0"


@cache
def _get_dataset(name: str, config: str) -> Any:
    from reasoning_gym.factory import create_dataset  # here, because `main` reports if it is missing

    return create_dataset(name, **{"seed": 0, "size": 1, **json.loads(config)})


def find_startup_error() -> str | None:
    """Why no answer can be scored, or None. If all is well, it also secures the process."""
    dataset = _get_dataset(SELF_TEST_DATASET[0], json.dumps(SELF_TEST_DATASET[1]))
    item = dataset[0]
    if [dataset.score_answer(text, item) for text in (item["answer"], "no number")] != [1.0, 0.0]:
        return "it does not score a sum as right, and a word as wrong"
    from minrl.trainer.rewards.answers.guard import forbid_side_effects  # here, because `main` must set the path first

    _restrict_eval()
    forbid_side_effects()
    return None


def _restrict_eval() -> None:
    """Replaces the functions that turn text into values in reasoning-gym's modules, where scorers look them up."""
    import sympy  # here, like all heavy packages
    import sympy.parsing.sympy_parser as parser

    parse_expr = parser.parse_expr

    def parse(text: str, *arguments: Any, **options: Any) -> Any:
        names = set(_NAME.findall(text))
        if "__" in text or _ATTRIBUTE.search(text) or set("'\"[{") & set(text) or names & set(dir(builtins)):
            raise ValueError("no formula")
        return parse_expr(text, *arguments, **options)

    sympy.parse_expr = parser.parse_expr = parse
    for name, module in sys.modules.copy().items():
        if name.startswith("reasoning_gym.") and vars(module).get("parse_expr") is parse_expr:
            vars(module)["parse_expr"] = parse
        if name in _MODULES_USING_EVAL:
            vars(module)["eval"] = ast.literal_eval


def main() -> None:
    sys.path.append(ROOT)  # last, because the project's folder must not hide other packages
    from minrl.trainer.rewards.answers.guard import serve_requests  # here, because it can be found only now

    serve_requests(score_request, find_startup_error, over_limit_reply="0.0")


if __name__ == "__main__":
    main()
