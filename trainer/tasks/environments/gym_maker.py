"""The script that makes the problems of reasoning-gym. `trainer.tasks.environments.gym_items` starts it.

It runs with PYTHONHASHSEED=0, because some datasets iterate over sets of texts. It reads one JSON object: ``{"parts":
[{"name", "config", "seed", "problems", "refused": [<question>, ...]}, ...], "seconds"}``. For each problem it writes a
JSON list ``[<part's number>, <question>, <answer>, <difficulty>, <item>]``, where the item is a Python literal. The
last line is ``{"made": [<problems of each part>], "ended": null, "exhausted", "late" or an error}``.
"""

import json
import math
import os
import random
import resource
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

ROOT = str(Path(__file__).absolute().parents[4])
BLOCK_SIZE = 500  # items per seed; also the library's default size of a dataset
MIN_NEW_SHARE = 0.01  # smallest share of new items in a block; with fewer, the dataset counts as exhausted
MAX_LEVELS = 10


def main() -> None:
    sys.path.append(ROOT)  # last, because the project's folder must not hide other packages
    import reasoning_gym.factory  # noqa: F401  before `forbid_side_effects`, because importing NumPy opens libraries

    from minrl.trainer.rewards.answers.guard import forbid_side_effects  # here, because it can be found only now

    request = json.load(sys.stdin)
    replies = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # so that what a library prints is not taken for a reply
    deadline = time.process_time() + request["seconds"]
    resource.setrlimit(resource.RLIMIT_CPU, (int(2 * request["seconds"]) + 60,) * 2)  # stops an item that never ends
    forbid_side_effects()  # a dataset runs programs that it has collected
    counts, stop_reason = list[int](), None
    for number, part in enumerate(request["parts"]):
        counts.append(0)
        try:
            for fields in _generate_until(deadline, part):
                print(json.dumps([number, *fields]), file=replies)
                counts[-1] += 1
            stop_reason = None if counts[-1] == part["problems"] else "exhausted"
        except TimeoutError:
            stop_reason = "late"
        except Exception as error:
            stop_reason = f"{type(error).__name__}: {error}"
        if stop_reason is not None:
            break
    print(json.dumps({"made": counts, "ended": stop_reason}), file=replies, flush=True)


def _generate_until(deadline: float, part: Mapping[str, Any]) -> Iterator[tuple[str, str, str, str]]:
    """As many problems as requested, or all that exist.

    Raises `TimeoutError` when the processor time exceeds `deadline`.
    """
    remaining = part["problems"]
    if not remaining:
        return
    for item in _iter_distinct_items(part):
        if time.process_time() > deadline:
            raise TimeoutError
        if item is not None:
            yield (
                item["question"],
                item["answer"],
                make_difficulty_label(item["metadata"]),
                repr(to_builtin_types(item)),
            )
            remaining -= 1
        if not remaining:
            return


def _iter_distinct_items(part: Mapping[str, Any]) -> Iterator[dict[str, Any] | None]:
    """Items with different questions.

    Yields None for each item that is left out, so that the caller can check the time.
    """
    import numpy as np  # here, like the library that needs it
    from reasoning_gym.factory import create_dataset  # here, because errors in it are reported

    from minrl.core.seeds import derive_seed  # here, because `main` must set the path first

    seen_questions, block, num_new = set(part["refused"]), 0, BLOCK_SIZE
    while num_new >= BLOCK_SIZE * MIN_NEW_SHARE:
        seed = derive_seed(part["seed"], part["name"], block) % 2**31
        dataset = create_dataset(part["name"], **part["config"], seed=seed, size=BLOCK_SIZE)
        num_new = 0
        for index in range(BLOCK_SIZE):
            # Some programs that codeio runs use the global random generators.
            random.seed(seed + index)
            np.random.seed(seed + index)
            item = _generate_valid_item(dataset, index)
            if item is None or item["question"] in seen_questions:
                yield None
                continue
            seen_questions.add(item["question"])
            num_new += 1
            yield item
        block += 1


def _generate_valid_item(dataset: Any, index: int) -> dict[str, Any] | None:
    """One item; None if it has no reliable reference answer.

    This is so if the generator fails, as some do for some random numbers, if no reference is stored, or if the data
    set's own scorer does not give it 1.
    """
    try:
        item = dict(dataset[index])
        answer = item["answer"].strip()
        return item if answer and dataset.score_answer(answer, item) >= 1 else None
    except Exception:
        return None


def make_difficulty_label(metadata: Mapping[str, Any]) -> str:
    """The item's difficulty, like ``num_terms_3``: the first setting with a range of at most `MAX_LEVELS` integers.

    Empty if there is none. An item's metadata contain the ranges of settings, and mostly also the values that were
    drawn.
    """
    bounds = metadata.get("difficulty")
    if isinstance(bounds, int | float) and not isinstance(bounds, bool):
        return f"{bounds:g}"
    if not isinstance(bounds, dict):
        return ""
    for key, bound in bounds.items():
        drawn = metadata.get(key)
        if isinstance(bound, tuple | list) and len(bound) == 2 and isinstance(drawn, int) and _is_small_range(*bound):
            return f"{key}_{drawn}"
    return ""


def _is_small_range(low: object, high: object) -> bool:
    return isinstance(low, int) and isinstance(high, int) and 0 < high - low < MAX_LEVELS


def to_builtin_types(value: Any) -> Any:
    """The value in Python's own types, whose `repr` is complete. Values of other types, like fractions, become text."""
    if isinstance(value, dict):
        return {to_builtin_types(key): to_builtin_types(item) for key, item in value.items()}
    if isinstance(value, list):
        return [to_builtin_types(item) for item in value]
    if isinstance(value, tuple):
        return tuple(to_builtin_types(item) for item in value)
    if isinstance(value, set | frozenset):
        return {to_builtin_types(item) for item in value}
    if hasattr(value, "tolist"):  # NumPy arrays and numbers
        return to_builtin_types(value.tolist()) if not isinstance(value, str) else str(value)
    has_literal = value is None or type(value) in (bool, int) or (type(value) is float and math.isfinite(value))
    return value if has_literal else str(value)


if __name__ == "__main__":
    main()
