"""A token from its probabilities and one number."""

import math

import pytest
import torch
from numpy.random import Generator, Philox

from minrl.trainer.sampling.decoding.draw import draw_seeded_uniforms, sample_next_tokens

HALF = [math.log(0.5), math.log(0.25), math.log(0.25)]


def draw_one(logits: torch.Tensor, uniform: torch.Tensor, entropies: bool) -> list[torch.Tensor]:
    """`sample_next_tokens` with one response in each row."""
    return [each[:, 0] for each in sample_next_tokens(logits, uniform[:, None], entropies)]


def test_responses_of_one_row_each_use_their_own_number() -> None:
    uniform = torch.tensor([[0.9, 0.1, 0.6]], dtype=torch.float64)
    tokens, logprobs, entropies = sample_next_tokens(torch.tensor([HALF]), uniform, entropies=True)
    assert tokens.tolist() == [[2, 0, 1]]
    assert logprobs[0].tolist() == pytest.approx([HALF[2], HALF[0], HALF[1]])
    assert entropies[0].tolist() == pytest.approx([1.5 * math.log(2)] * 3)
    assert sample_next_tokens(torch.tensor([HALF]), uniform, entropies=False, greedy=True)[0].tolist() == [[0, 0, 0]]


@pytest.mark.parametrize(
    ("uniform", "token"), [(0.0, 0), (0.4999, 0), (0.5001, 1), (0.7499, 1), (0.7501, 2), (0.9999, 2)]
)
def test_the_cumulated_probabilities_are_inverted(uniform: float, token: int) -> None:
    tokens, logprobs = draw_one(torch.tensor([HALF]), torch.tensor([uniform], dtype=torch.float64), entropies=False)
    assert tokens.tolist() == [token]
    assert logprobs[0].item() == pytest.approx(HALF[token], abs=1e-6)


def test_entropies_are_returned_on_request() -> None:
    """Halves and quarters: log(2) / 2 + log(4) / 2. Four even sides: log(4)."""
    logits, uniform = torch.tensor([[*HALF, -1e30], [3.0] * 4]), torch.tensor([0.1, 0.6], dtype=torch.float64)
    tokens, logprobs, entropies = draw_one(logits, uniform, entropies=True)
    assert tokens.tolist() == [0, 2]
    assert logprobs.tolist() == pytest.approx([-math.log(2), -math.log(4)])
    assert entropies.tolist() == pytest.approx([1.5 * math.log(2), math.log(4)])


def test_what_has_no_probability_is_never_drawn() -> None:
    logits = torch.full((5, 6), -torch.inf)
    logits[:, 2] = logits[:, 4] = 1.0
    ends = torch.tensor([0.0, 0.25, 0.5, 0.75, 1 - 2**-53], dtype=torch.float64)
    tokens, _ = draw_one(logits, ends, entropies=False)
    assert tokens.tolist() == [2, 2, 4, 4, 4]


def test_rare_tokens_of_a_large_vocabulary_keep_their_share() -> None:
    """Cumulated in float32, tokens of 2e-8 behind one of nearly 1 would vanish: half of a step is lost to rounding."""
    logits = torch.full((1, 50_001), math.log(2e-8))
    logits[0, 0] = math.log(1 - 1e-3)
    place = (torch.arange(200, dtype=torch.float64) + 0.5) / 200
    tokens, _ = draw_one(logits.expand(200, -1), 1 - 1e-3 + place * 1e-3, entropies=False)
    assert (tokens > 0).all()
    assert tokens.double().mean().item() == pytest.approx(25_000, rel=0.01)


def test_neighbours_of_a_probability_below_float32s_steps_are_told_apart() -> None:
    """Behind 0.999 float32 has a step of 6e-8, three tokens wide: of 300 neighbours it would only ever draw 100."""
    logits = torch.full((1, 50_001), math.log(2e-8))
    logits[0, 0] = math.log(1 - 1e-3)
    tokens, _ = draw_one(
        logits.expand(300, -1), 0.9995 + 2e-8 * torch.arange(300, dtype=torch.float64), entropies=False
    )
    assert len(set(tokens.tolist())) > 290


def test_nan_logits_give_a_nan_logprob() -> None:
    """The loop then finds the two sides of the hand-over to differ; an index beyond the vocabulary would say less."""
    tokens, logprobs = draw_one(torch.full((1, 4), math.nan), torch.tensor([0.5], dtype=torch.float64), entropies=False)
    assert tokens.tolist() == [3]
    assert logprobs.isnan().all()


def test_random_numbers_depend_only_on_their_seed() -> None:
    three, one = draw_seeded_uniforms([5, 6, 7], 9), draw_seeded_uniforms([6], 4)
    assert three.shape == (3, 9)
    assert three.dtype == torch.float64
    assert torch.equal(three[1, :4], one[0]), "neither the neighbours nor the length matter"
    assert ((three >= 0) & (three < 1)).all()
    assert not torch.equal(three[0], three[1])
    assert draw_seeded_uniforms([2**62 + 5], 9)[0].tolist() == Generator(Philox(key=2**62 + 5)).random(9).tolist()
