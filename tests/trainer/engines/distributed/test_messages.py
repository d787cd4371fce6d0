"""Messages between ranks arrive as they were sent."""

import pickle

import pytest
import torch

from minrl.core.rollout import Scores
from minrl.trainer.engines.distributed.messages import serialize_message


@pytest.mark.parametrize("lengths", [(3, 1, 5), (2, 0), ()])
@pytest.mark.parametrize("with_values", [False, True])
def test_scores_arrive_with_tensors_of_their_own(lengths, with_values):
    rows_sent = [[torch.randn(length) for length in lengths] for _ in range(3 + with_values)]
    rows, found = pickle.loads(serialize_message(([4, 7], Scores(*rows_sent, from_sampler=frozenset({1})))))
    assert (rows, found.from_sampler, found.values is None) == ([4, 7], {1}, not with_values)
    for sent, arrived in zip(
        rows_sent, (found.logprobs, found.entropies, found.ref_logprobs, found.values), strict=False
    ):
        torch.testing.assert_close(arrived, sent, rtol=0, atol=0)
        assert [row.untyped_storage().nbytes() for row in arrived] == [4 * length for length in lengths]


@pytest.mark.parametrize("sent", [torch.rand(3, 4).T, torch.tensor(2.0), torch.arange(3), torch.rand(2).bfloat16()])
def test_other_tensors_keep_values_and_type_and_can_be_changed(sent):
    arrived = pickle.loads(serialize_message({"it": sent}))["it"]
    torch.testing.assert_close(arrived.add_(0), sent, rtol=0, atol=0)
