"""On a GPU, a thread averages the weights. It must see them as they were when it was asked."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import Mock

import pytest
import torch

from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.engines.weight_average import RunningAverage
from tests.trainer.engines.test_torch_engine import LR, algorithm, engine, mini_batch, scores

GPU = torch.device("cuda:0")


@pytest.fixture
def may_copy(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    """Replaces CUDA's streams. The thread starts to copy when this event is set."""
    event = threading.Event()

    @contextmanager
    def wait_for_event(stream: object) -> Iterator[None]:
        assert event.wait(timeout=30)
        yield

    monkeypatch.setattr(torch.cuda, "Stream", Mock())
    monkeypatch.setattr(torch.cuda, "current_stream", Mock())
    monkeypatch.setattr(torch.cuda, "stream", wait_for_event)
    yield event
    event.set()


def test_adding_returns_before_the_copy_and_gives_the_same_bits(may_copy: threading.Event) -> None:
    first, second = torch.randn(2, 100)
    on_gpu, on_cpu = RunningAverage(GPU), RunningAverage(torch.device("cpu"))
    for average in (on_gpu, on_cpu):
        average.set([("weight", first)])
        average.add([("weight", second)], kept=0.25)
    may_copy.set()
    assert torch.equal(on_gpu.get()["weight"], on_cpu.get()["weight"])
    torch.testing.assert_close(on_gpu.get()["weight"], 0.25 * first + 0.75 * second)


def test_an_error_of_the_thread_is_raised(may_copy: threading.Event) -> None:
    average = RunningAverage(GPU)
    average.set([("weight", torch.zeros(2))])
    average.add([("weight", torch.zeros(3))], kept=0.5)
    may_copy.set()
    with pytest.raises(RuntimeError, match="size"):
        average.get()


def test_a_shared_average_stays_as_it_is_and_the_next_one_has_the_same_bits() -> None:
    first, *later = torch.randn(3, 100, generator=torch.Generator().manual_seed(0))
    shared, private = RunningAverage(torch.device("cpu")), RunningAverage(torch.device("cpu"))
    for average in (shared, private):
        average.set([("weight", first)])
    given = shared.share()
    for weight in later:
        for average in (shared, private):
            average.add([("weight", weight)], kept=0.25)
    assert torch.equal(given["weight"], first)
    assert torch.equal(shared.get()["weight"], private.get()["weight"])


def update(changed: TorchEngine) -> None:
    changed.update(mini_batch(algorithm()), scores(), algorithm(), LR)


def set_weights(changed: TorchEngine) -> None:
    changed.set_trained_weights({name: weight + 1 for name, weight in changed.policy.named_parameters()})


def load_state(changed: TorchEngine) -> None:
    state = changed.state()
    changed.load_state(state | {"policy": {name: weight + 1 for name, weight in state["policy"].items()}})


@pytest.mark.parametrize("change", [update, set_weights, load_state])
def test_weights_change_only_after_they_were_averaged(
    change: Callable[[TorchEngine], None], may_copy: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    changed = engine()
    changed._average = RunningAverage(GPU)
    before = {name: weight.detach().clone() for name, weight in changed.policy.named_parameters()}
    changed.add_to_average(0.0)
    wait = changed._average.wait

    def copy_only_while_waiting() -> None:
        may_copy.set()
        wait()

    monkeypatch.setattr(changed._average, "wait", copy_only_while_waiting)
    change(changed)
    torch.testing.assert_close(changed.average(), before, rtol=0, atol=0)
    assert any(not torch.equal(weight, before[name]) for name, weight in changed.policy.named_parameters())
