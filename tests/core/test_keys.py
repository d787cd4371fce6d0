"""Names of metrics: whatever a task calls its held-out sets, MLflow takes the key, and no two sets share one."""

import random

from mlflow.utils.validation import _validate_metric_name

from minrl.core import keys
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.trainer.evaluation.during_training import _compute_accuracy_metrics

ODD = [
    "a/b",
    "a_b",
    "a b",
    "a\\b",
    "ä",
    "ö",
    "",
    ".",
    "..",
    "all",
    "set_all",
    "level_a",
    "level_",
    "x" * 300,
    "x" * 301,
]


def test_names_that_mlflow_takes_stay_as_they_are() -> None:
    assert keys.val_key("within_reach", "kl_k3") == "val/within_reach/kl_k3"
    assert keys.val_key(keys.task_set_name("math500"), keys.average_at(4)) == "val/math500/average_at_4"
    assert keys.val_key(keys.level_set_name("Level 5"), keys.average_at(4)) == "val/level_Level 5/average_at_4"


def test_no_two_sets_share_a_key_nor_one_with_a_difficulty() -> None:
    draw = random.Random(0)
    names = {*ODD, *("".join(draw.choices("ab/_.: -", k=draw.randint(1, 4))) for _ in range(300))}
    found = [keys.val_key(keys.VAL_ALL, "score")]
    found += [keys.val_key(keys.task_set_name(name), "score") for name in names]
    found += [keys.val_key(keys.level_set_name(name), "score") for name in names]
    assert len(set(found)) == 2 * len(names) + 1
    for key in found:
        _validate_metric_name(key)


def _group(split_set: str, difficulty: str, correct: bool) -> Group:
    problem = Problem(id=f"{split_set} {difficulty}", prompt="", answer="", split_set=split_set, difficulty=difficulty)
    verdict = Verdict.correct if correct else Verdict.wrong
    return Group(problem, (Rollout(problem, 0, (5,), (6,), "", "stop"),), (verdict,))


def test_every_set_has_its_own_accuracy() -> None:
    """One whose name has to be changed takes no other's place, nor does one called all or level_x."""
    groups = [
        _group("a/b", "x", True),
        _group("a_b", "x", False),
        _group("all", "y", True),
        _group("level_x", "y", True),
    ]
    found = _compute_accuracy_metrics(groups, 1)
    accuracies = {
        name: found[keys.val_key(name, keys.average_at(1))] for name in ("all", "a/b", "a_b", "level_x", "level_y")
    }
    assert accuracies == {"all": 0.75, "a/b": 1.0, "a_b": 0.0, "level_x": 0.5, "level_y": 1.0}
    assert found[keys.val_key(keys.task_set_name("all"), keys.average_at(1))] == 1.0
    assert found[keys.val_key(keys.task_set_name("level_x"), keys.average_at(1))] == 1.0
