"""Log-probabilities, entropies and their gradients in the memory of the logits, against autograd's own and by hand."""

import math

import pytest
import torch
from torch import Tensor

from minrl.trainer.models import logprobs
from minrl.trainer.models.logprobs import target_logprobs, target_logprobs_and_entropies


@pytest.fixture(params=[1, 40, 2**19], ids=["row by row", "some rows", "at once"])
def _at_once(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logprobs, "LOGITS_PER_SLICE_CPU", request.param)


def given() -> tuple[Tensor, Tensor]:
    torch.manual_seed(0)
    return torch.randn(13, 17), torch.randint(17, (13,))


def plainly(logits: Tensor, targets: Tensor) -> tuple[Tensor, Tensor]:
    log_probs = torch.log_softmax(logits, -1)
    return log_probs[torch.arange(len(targets)), targets], -(log_probs.exp() * log_probs).sum(-1)


@pytest.mark.usefixtures("_at_once")
@pytest.mark.parametrize("entropy_grad", [False, True])
def test_values_and_gradients_are_autograd_s(entropy_grad: bool) -> None:
    logits, targets = given()
    weights = torch.arange(1.0, 14.0)

    def found(say: object) -> tuple[Tensor, Tensor, Tensor]:
        leaf = logits.clone().requires_grad_()
        chosen, entropies = say(leaf * 1.0)  # type: ignore[operator]
        ((chosen + (entropies.square() if entropy_grad else 0.0)) * weights).sum().backward()
        assert leaf.grad is not None
        return chosen.detach(), entropies.detach(), leaf.grad

    ours = found(lambda each: target_logprobs_and_entropies(each, targets, entropy_grad))
    for value, expected in zip(ours, found(lambda each: plainly(each, targets)), strict=True):
        torch.testing.assert_close(value, expected, rtol=1e-5, atol=1e-5)


@pytest.mark.usefixtures("_at_once")
def test_target_logprobs_have_the_same_bits_and_keep_the_logits() -> None:
    logits, targets = given()
    before = logits.clone()
    alone = target_logprobs(logits, targets)
    assert torch.equal(logits, before)
    assert torch.equal(alone, target_logprobs_and_entropies(logits, targets)[0])


def test_log_probabilities_take_the_logits_place_and_the_gradient_takes_theirs() -> None:
    leaf = given()[0].requires_grad_()
    logits = leaf * 1.0
    place = logits.data_ptr()
    came = list[int]()
    logits.register_hook(lambda gradient: came.append(gradient.data_ptr()))
    chosen, _ = target_logprobs_and_entropies(logits, given()[1])
    torch.testing.assert_close(logits.detach(), torch.log_softmax(given()[0], -1))
    chosen.sum().backward()
    assert came == [place]


def test_a_slice_has_a_bounded_number_of_logits_and_at_least_one_row(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of rows of 17: two in 40, and one where not even that fits."""
    seen, softmax = list[int](), torch.log_softmax
    monkeypatch.setattr(torch, "log_softmax", lambda some, axis: seen.append(len(some)) or softmax(some, axis))
    for at_once, cut in ((40, [2] * 6 + [1]), (3, [1] * 13)):
        monkeypatch.setattr(logprobs, "LOGITS_PER_SLICE_CPU", at_once)
        for say in (target_logprobs_and_entropies, target_logprobs):
            seen.clear()
            say(*given())
            assert seen == cut


def test_two_equally_likely_tokens_by_hand() -> None:
    """log(1/2), an entropy of log 2, and gradients of half for the side that came up, minus half for the other."""
    leaf = torch.zeros(1, 2, requires_grad=True)
    chosen, entropies = target_logprobs_and_entropies(leaf * 1.0, torch.tensor([1]))
    chosen.sum().backward()
    assert chosen.item() == pytest.approx(-math.log(2))
    assert entropies.item() == pytest.approx(math.log(2))
    assert leaf.grad is not None
    assert leaf.grad.tolist() == [[-0.5, 0.5]]
    assert not entropies.requires_grad
