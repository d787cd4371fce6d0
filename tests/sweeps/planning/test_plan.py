"""What a plan says beside its trials: the sweep file, and what the trials are of."""

from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.trials import build_plan, describe_setup, expand_to_trials, sort_by_priority

# Fewer problems than evaluation.problems would allow, which no setting tells: the task has to be asked.
FEW = """
from minrl.trainer.tasks.arithmetic import ArithmeticTask

class Few(ArithmeticTask):
    def heldout(self):
        return super().heldout()[:5]
"""
NONE = FEW.replace("Few(", "Few2(").replace("super().heldout()[:5]", "open('/nowhere').read()")


def of(write_spec: Callable[..., Path], **changed: object) -> str:
    return describe_setup(expand_to_trials(load_spec(write_spec(**changed))))


def test_the_task_is_asked_for_its_number_of_problems(
    tmp_path: Path, write_spec: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    toy = "toy Qwen2, 4.2 k parameters; "
    assert of(write_spec) == f"{toy}arithmetic, 8 held-out problems"
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "few_problems.py").write_text(FEW + NONE)
    few = {"grpo": ["algorithm=grpo", "task.name=few_problems:Few"]}
    assert of(write_spec, variants=few) == f"{toy}few_problems:Few, 5 held-out problems"
    assert of(write_spec, variants={"a": ["algorithm=grpo"], **few}) == (
        f"{toy}arithmetic and few_problems:Few, 5 or 8 held-out problems"
    )
    without = {"grpo": ["algorithm=grpo", "task.name=few_problems:Few2"]}
    assert of(write_spec, variants=without) == f"{toy}few_problems:Few2"


def test_variants_with_priority_come_first_with_all_their_seeds(write_spec: Callable[..., Path]) -> None:
    variants = {name: [f"algorithm={name}"] for name in ("grpo", "raft", "raftpp")}
    spec = load_spec(write_spec(variants=variants, seeds=[0, 1], priority=["raftpp", "grpo"]))
    order = [(trial.identity.variant, trial.identity.seed) for trial in sort_by_priority(spec, expand_to_trials(spec))]
    assert order == [("raftpp", 0), ("raftpp", 1), ("grpo", 0), ("grpo", 1), ("raft", 0), ("raft", 1)]


def test_a_plan_names_its_file_as_the_command_takes_it(write_spec: Callable[..., Path]) -> None:
    own, shipped = load_spec(write_spec()), load_spec(find_sweep_file("quickstart"))
    assert build_plan(own, expand_to_trials(own), "c0de")["file"] == "small.yaml"
    assert build_plan(shipped, expand_to_trials(shipped), "c0de")["file"] == "quickstart"
