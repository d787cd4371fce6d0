"""Parts of a benchmark inside the process of the tests, where PyTorch is imported once."""

import sys
from collections.abc import Callable, Iterator
from importlib import import_module

import pytest
import torch

RunModule = Callable[..., None]


@pytest.fixture
def run_module(monkeypatch: pytest.MonkeyPatch) -> Iterator[RunModule]:
    """Does what ``python -m MODULE ARGUMENTS`` does."""
    threads, deterministic = torch.get_num_threads(), torch.are_deterministic_algorithms_enabled()

    def run(module: str, *arguments: object) -> None:
        monkeypatch.setattr(sys, "argv", [module, *map(str, arguments)])
        import_module(module).main()

    yield run
    torch.set_num_threads(threads)
    torch.use_deterministic_algorithms(deterministic)
