"""Custom code may have type hints whose names are imported only for type checkers."""

import pytest

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError
from minrl.trainer.algorithm.custom_functions import bind_function_params
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.custom_code.tools import load_tool_schemas
from minrl.trainer.rewards.reward_arguments import RewardFunction
from tests.in_process import own_modules

SOURCE = '''
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from typing import Literal
    import torch
    from lab import Corpus, Page

@cache
def reward(response: Page, answer: list[Page] | None) -> torch.Tensor: ...

def loss(inputs: torch.Tensor, alpha: Page = 1): ...

def search(order: Literal["new", "old"], corpus: Corpus, episode: Page) -> Page:
    """Searches.

    Args:
        order: Which come first.
    """

def show(page: Page):
    """Shows.

    Args:
        page: A page.
    """

@dataclass
class Game:
    corpus: Corpus

    def reset(self, prompt: Page) -> Page: ...

    def move(self, steps: int) -> list[Page]:
        """Moves.

        Args:
            steps: How far.
        """

@dataclass
class Task:
    size: Page

    def train(self) -> list[Page]: ...
    def heldout(self) -> list[Page]: ...
    def verify(self, problem: Page, response: Page) -> Page: ...
'''


@pytest.fixture(autouse=True, params=["", "from __future__ import annotations"])
def hinted(request, tmp_path, monkeypatch):
    (tmp_path / "hinted.py").write_text(request.param + SOURCE)
    monkeypatch.chdir(tmp_path)
    with own_modules():
        yield


def load(name):
    return import_custom_object("setting", f"hinted.py:{name}", "function")


def test_functions_and_tasks_get_their_parameters():
    assert list(RewardFunction("task.reward", "reward", load("reward")).keyword_parameters) == ["response", "answer"]
    assert bind_function_params("algorithm.loss", "loss", load("loss"), {"alpha": 2}, {}).arguments == {"alpha": 2}
    with pytest.raises(ConfigError, match=r"needs task\.params\.size"):
        load_task(TaskConfig("hinted.py:Task"))


def test_a_tool_needs_only_the_hints_that_the_model_reads():
    config = TaskConfig(tools="hinted.py:search", environment="hinted.py:Game", tool_params={"corpus": "wiki"})
    assert [schema["function"]["parameters"]["properties"] for schema in load_tool_schemas(object(), config)] == [
        {"order": {"type": "string", "enum": ["new", "old"], "description": "Which come first."}},
        {"steps": {"type": "integer", "description": "How far."}},
    ]
    with pytest.raises(ConfigError, match="uses Page, which is not defined"):
        load_tool_schemas(object(), TaskConfig(tools="hinted.py:show"))
