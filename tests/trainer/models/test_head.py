"""Both kernels of the head, against autograd's own formulas and by hand."""

import math

import pytest
import torch

from minrl.trainer.models import head, logit_transforms
from minrl.trainer.models.head import HeadOptions, PlainKernel, score_targets
from minrl.trainer.models.logit_transforms import LogitTransform

WEIGHTS = torch.arange(1.0, 14.0)
TRANSFORMS = [LogitTransform(), LogitTransform(scale=2.0, cap=3.0)]


@pytest.fixture(params=["row by row", "some rows", "at once", "fused"])
def is_fused(request, monkeypatch):
    """The fused kernel's functions run as they are. One long test compiles them."""
    monkeypatch.setattr(head, "LOGITS_PER_SLICE_CPU", {"row by row": 1, "some rows": 40}.get(request.param, 2**19))
    monkeypatch.setattr(head, "compile_once", lambda function: function)
    return request.param == "fused"


class Copy(torch.nn.Module):
    """A head whose states are its output."""

    def forward(self, states):
        return states.clone()


def given():
    torch.manual_seed(0)
    return torch.randn(13, 17), torch.randint(17, (13,))


def score_plainly(output, targets, transform, temperature):
    logprobs = (transform(output.float()) / temperature).log_softmax(-1)
    return logprobs[torch.arange(len(targets)), targets], -(logprobs.exp() * logprobs).sum(-1)


def compare_with_autograd(is_fused, transform, temperature, used, dtype=torch.float32, tolerance=1e-5):
    (output, targets), layer = given(), Copy()
    setattr(layer, logit_transforms._ATTRIBUTE, transform)

    def differentiate(score):
        leaf = output.to(dtype, copy=True).requires_grad_()
        outputs = score(leaf)
        sum((outputs[index].square() * WEIGHTS).sum() for index in used).backward()
        return (*(each.detach() for each in outputs), leaf.grad)

    options = HeadOptions(5, temperature, is_fused=is_fused)
    found = differentiate(lambda leaf: score_targets(layer, leaf, targets, options))
    expected = differentiate(lambda leaf: score_plainly(leaf, targets, transform, temperature))
    torch.testing.assert_close(found[:2], expected[:2], rtol=1e-5, atol=1e-5)
    torch.testing.assert_close(found[2], expected[2], rtol=tolerance, atol=10 * tolerance)


@pytest.mark.parametrize("used", [(0,), (1,), (0, 1)], ids=["logprobs", "entropies", "both"])
@pytest.mark.parametrize(("transform", "temperature"), zip(TRANSFORMS, (1.0, 0.7), strict=True))
def test_values_and_gradients_are_those_of_autograd(is_fused, transform, temperature, used):
    compare_with_autograd(is_fused, transform, temperature, used)


@pytest.mark.long
def test_the_compiled_kernel_reads_bfloat16_with_a_cap_and_a_temperature():
    compare_with_autograd(True, TRANSFORMS[1], 0.7, (0, 1), torch.bfloat16, tolerance=2**-7)


def test_logprobs_without_entropies_have_the_same_bits(is_fused):
    [alone] = score_targets(Copy(), *given(), HeadOptions(5, with_entropies=False, is_fused=is_fused))
    assert torch.equal(alone, score_targets(Copy(), *given(), HeadOptions(5, is_fused=is_fused))[0])


def test_log_probabilities_take_the_place_of_the_logits_and_the_gradient_takes_theirs():
    logits = given()[0].requires_grad_() * 1.0
    place, came = logits.data_ptr(), []
    logits.register_hook(lambda gradient: came.append(gradient.data_ptr()))
    chosen, _ = PlainKernel.apply(logits, given()[1])
    torch.testing.assert_close(logits.detach(), torch.log_softmax(given()[0], -1))
    chosen.sum().backward()
    assert came == [place]


@pytest.mark.parametrize(("at_once", "expected"), [(40, [2] * 6 + [1]), (3, [1] * 13)])
def test_a_slice_has_a_bounded_number_of_logits_and_at_least_one_row(monkeypatch, at_once, expected):
    seen, softmax = [], torch.log_softmax
    monkeypatch.setattr(torch, "log_softmax", lambda some, axis: seen.append(len(some)) or softmax(some, axis))
    monkeypatch.setattr(head, "LOGITS_PER_SLICE_CPU", at_once)
    for with_entropies in (True, False):
        score_targets(Copy(), *given(), HeadOptions(99, with_entropies=with_entropies))
    assert seen == 2 * expected


def test_two_equally_likely_tokens_by_hand(is_fused):
    leaf = torch.zeros(1, 2, requires_grad=True)
    chosen, entropies = score_targets(Copy(), leaf, torch.tensor([1]), HeadOptions(1, is_fused=is_fused))
    chosen.sum().backward()
    assert (chosen.item(), entropies.item()) == pytest.approx((-math.log(2), math.log(2)))
    assert leaf.grad.tolist() == [[-0.5, 0.5]]
