"""In this process, on `verifiers_lab`: what minrl cannot play is refused by name, what it can is scored."""

import asyncio
import importlib
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from minrl.trainer.tasks.environments.verifiers_load import load_requested_sets

pytestmark = [
    pytest.mark.long,  # verifiers takes seconds to import, so tests do it, and not this file
    pytest.mark.skipif(find_spec("verifiers") is None, reason="needs verifiers, from the extra of that name"),
]

LAB = Path(__file__).parent
OWN = "import verifiers.v1 as vf\nfrom verifiers_lab import PlainSet\nclass Own"


@pytest.fixture(autouse=True)
def lab(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(LAB))


def said(name: str, most: int | None = None, **arguments: object) -> str:
    """Why the environment is refused; empty for one that is not."""
    sets = [{"arguments": arguments, "most": most}]
    return str(load_requested_sets({"environment": name, "sets": sets}).get("refused", ""))


REFUSED = [
    ("verifiers_lab:Endless", "has no end: set how many"),
    ("verifiers_lab:Changing", "gives other problems each time"),
    ("verifiers_lab:Empty", "has no problems"),
    ("verifiers_lab:Failing", "does not load: ConnectionError: the dataset is not there"),
    ("verifiers_lab:Opened", "has rows without a prompt"),
    ("verifiers_lab:Boxed", "needs a container: its rows have image"),
    ("verifiers_lab:Pictured", "has images in its prompts"),
    ("verifiers_lab:Prefilled", "has prompts that do not end with the user's message (user, assistant)"),
    ("verifiers_lab:Judged", "calls a judge model over the network"),
    ("verifiers_lab:Running", "needs a runtime: its reward runs"),
    ("verifiers_lab:Building", "needs a runtime: its task's setup() prepares it"),
    ("verifiers_lab:Synchronous", "has a reward right that is not an async function"),
    ("verifiers_lab:Counting", "has a reward brief that reads num_output_tokens"),
    ("verifiers_lab:Unpaid", "has no reward"),
    ("verifiers_lab:Calling", "needs the network to score: it connects to 192.0.2.1"),
    ("verifiers_lab:Plain", "is no environment: Plain of verifiers_lab is no Taskset"),
    (
        "verifiers_lab:Nothing",
        "is no environment: Nothing of verifiers_lab is no Taskset (its own: Addition, Boxed, Building,",
    ),
    ("verifiers_lab", "is no environment: AttributeError: taskset module 'verifiers_lab' defines no `__all__`"),
]


@pytest.mark.release
@pytest.mark.parametrize(("name", "why"), REFUSED, ids=[name.partition(":")[2] for name, _ in REFUSED])
def test_an_unsupported_environment_is_rejected_with_a_reason(name: str, why: str) -> None:
    assert why in said(name)


def test_earlier_turns_are_part_of_a_row() -> None:
    [[row, *_]] = load_requested_sets(
        {"environment": "verifiers_lab:FewShot", "sets": [{"arguments": {}, "most": None}]}
    )["sets"]
    assert (row["system"], row["turns"], row["prompt"]) == (None, [["user", "1+1"], ["assistant", "2"]], "2+2")


def test_a_supported_environment_is_accepted() -> None:
    assert (
        said("verifiers_lab:Endless", most=2) == said("verifiers_lab:Measured") == said("verifiers_lab:Addition") == ""
    )


def test_arguments_are_fields_of_the_tasksets_configuration() -> None:
    assert "does not take the argument 'num_task'" in said("verifiers_lab:Addition", num_task=3)
    assert "it takes num_tasks, split" in said("verifiers_lab:Addition", num_task=3)
    assert "'num_tasks': Input should be a valid integer" in said("verifiers_lab:Addition", num_tasks="many")


@pytest.mark.parametrize(
    ("source", "why"),
    [
        (
            f"{OWN}(vf.Harness[vf.HarnessConfig]): ...\n",
            "has its own harness (Own), which may rewrite the context",
        ),
        ("def load_environment(): ...\n", "(its load_environment is of earlier ones)"),
        ("import nowhere\n", "No module named 'nowhere'"),
    ],
)
def test_an_environment_is_found_by_package_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str, why: str
) -> None:
    (tmp_path / "some_lab.py").write_text(f"{source}__all__ = ['PlainSet', 'Own']\n")
    monkeypatch.syspath_prepend(str(tmp_path))
    monkeypatch.delitem(sys.modules, "some_lab", raising=False)
    importlib.invalidate_caches()
    assert why in said("owner/some-lab@1.0")


def test_a_score_is_the_weighted_sum_of_the_rewards() -> None:
    from minrl.trainer.tasks.environments.verifiers_plugin import find_environment, score_reply

    environment = find_environment("verifiers_lab:Addition", {})
    (row, *_) = load_requested_sets({"environment": "verifiers_lab:Addition", "sets": [{"arguments": {}, "most": 1}]})[
        "sets"
    ][0]
    replies = (row["answer"], f" {row['answer']}\n", "99", "123", "whole")
    assert [asyncio.run(score_reply(environment, row["data"], reply)) for reply in replies] == [1.5, 1.5, 0.5, 0.0, 1.0]


def test_a_task_may_prepare_its_state_and_a_reward_give_scores_by_name() -> None:
    from minrl.trainer.tasks.environments.verifiers_plugin import find_environment, score_reply

    environment = find_environment("verifiers_lab:Stateful", {"task": {"bonus": 3.0}})
    assert asyncio.run(score_reply(environment, {"prompt": "?"}, "")) == 2.0 * (0.25 + 3.0)
