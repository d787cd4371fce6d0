"""Responses as a prefix tree give the same numbers as padded rows."""

import random
from collections.abc import Sequence

import pytest
import torch
from transformers import AutoConfig, AutoModelForCausalLM, PreTrainedModel

from minrl.config import EngineConfig, ModelConfig
from minrl.config.choices import Architecture
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.models.attention import configure_attention, uses_prefix_tree
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.models.collate import TokenBatch, collate_for_model, collate_prefix_tree, collate_rollouts
from minrl.trainer.models.family import FAMILIES
from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing
from minrl.trainer.models.prefix_tree import build_prefix_tree
from minrl.trainer.models.prompt_sharing import (
    count_group_tokens,
    count_pass_tokens,
    distribute_prompt_groups,
    group_by_shared_prompt,
)
from minrl.trainer.models.tree_attention import build_row_layout
from tests.hot_path import padded_scores
from tests.model_families import EXPERTS, TEXT

CPU = torch.device("cpu")
PROBLEM = Problem("p", "p", "1", "set", "easy")


def rollouts_of(*groups: tuple[int, Sequence[int]]) -> list[Rollout]:
    """(tokens of the prompt, tokens of each of its responses) of every group."""
    rng = random.Random(0)

    def tokens(count: int) -> tuple[int, ...]:
        return tuple(rng.randrange(2, 90) for _ in range(count))

    prompts = [(tokens(prompt), responses) for prompt, responses in groups]
    return [
        Rollout(PROBLEM, i, prompt, tokens(length), "", "stop")
        for prompt, responses in prompts
        for i, length in enumerate(responses)
    ]


ROLLOUTS = rollouts_of((5, (3, 1, 8)), (1, (1, 2)), (9, (4,)), (2, (1, 1, 1, 6)))
ALIKE = [
    Rollout(PROBLEM, 0, prompt, response, "", "stop")
    for prompt, response in [
        ((5, 6, 7), (8, 9, 10)),
        ((5, 6, 11), (8, 9)),  # the prompt begins alike
        ((5, 6, 7), (8, 9, 10)),  # equal
        ((5, 6, 7), (8, 12, 10, 13)),  # the response begins alike
        ((5, 6, 7), (8, 9)),  # the beginning of another
        ((5, 6), (7, 8, 14)),  # its response is the prompt of others
    ]
]


def values_and_gradient(
    batch: TokenBatch, architecture: Architecture, recompute: bool = False, width: int = 32
) -> tuple[list[float], torch.Tensor]:
    """Log-probabilities and entropies token by token, and the gradient of a sum in which every token counts apart."""
    shape = ModelConfig(
        architecture=architecture, hidden_size=width, intermediate_size=48, num_layers=2, num_heads=4, num_kv_heads=2
    )
    model = build_model(shape, build_character_tokenizer(), seed=3)
    configure_attention(model, EngineConfig(), CPU)
    if recompute:
        enable_gradient_checkpointing(model)
    logprobs, entropies = padded_scores(model, batch, 7)
    by_token = torch.arange(1.0, 1 + batch.responses.mask.shape[1])
    (logprobs * by_token).sum().backward()
    gradient = torch.cat([p.grad.flatten() for p in model.parameters() if p.grad is not None])
    return [*logprobs[batch.responses.mask].tolist(), *entropies[batch.responses.mask].tolist()], gradient


@pytest.mark.parametrize("masked", [False, True])
@pytest.mark.parametrize("recompute", [False, True])
@pytest.mark.parametrize("architecture", list(Architecture))
def test_values_and_gradients_are_those_of_rows_by_themselves(
    architecture: Architecture, recompute: bool, masked: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("minrl.trainer.models.tree_attention._is_mask_faster", lambda tree: masked)
    found, gradient = values_and_gradient(collate_prefix_tree(ROLLOUTS + ALIKE, CPU), architecture, recompute)
    wanted, expected = values_and_gradient(collate_rollouts(ROLLOUTS + ALIKE, CPU), architecture)
    torch.testing.assert_close(found, wanted, rtol=0, atol=1e-5)
    torch.testing.assert_close(gradient, expected, rtol=1e-4, atol=1e-5)


def test_in_bfloat16_values_are_as_near_as_those_of_rows_by_themselves() -> None:
    shared, alone = collate_prefix_tree(ROLLOUTS + ALIKE, CPU), collate_rollouts(ROLLOUTS + ALIKE, CPU)
    exact, _ = values_and_gradient(alone, Architecture.qwen2)
    with torch.autocast("cpu", dtype=torch.bfloat16):
        (found, _), (usual, _) = (values_and_gradient(batch, Architecture.qwen2) for batch in (shared, alone))
    error, expected = (torch.tensor(each).sub(torch.tensor(exact)).abs().mean() for each in (found, usual))
    assert 0 < error < 1.5 * expected


@pytest.mark.long
def test_gradients_are_the_same_bits_whatever_the_threads_do() -> None:
    """All responses take the prompt's last state. Large enough for torch to share the sum out over threads."""
    batch = collate_prefix_tree(rollouts_of((4, (3,) * 640)), CPU)
    threads = torch.get_num_threads()
    torch.set_num_threads(4)
    try:
        gradients = [values_and_gradient(batch, Architecture.llama, width=128)[1] for _ in range(6)]
    finally:
        torch.set_num_threads(threads)
    assert all(torch.equal(gradients[0], each) for each in gradients[1:])


def test_common_prefixes_are_computed_once() -> None:
    batch = collate_prefix_tree(ALIKE, CPU)
    assert batch.sharing is not None
    assert batch.input_ids.tolist() == [[5, 6, 7, 8, 9, 12, 10, 11, 8]]
    assert batch.sharing.position_ids.tolist() == [[0, 1, 2, 3, 4, 4, 5, 2, 3]]
    assert len(batch.targets) == 10, "of 17 response tokens"
    assert batch.targets[batch.sharing.picks].tolist() == [token for each in ALIKE for token in each.response_ids]


def test_which_node_is_in_which_row_by_hand() -> None:
    """The shorter row repeats its last node."""
    rows = build_row_layout(build_prefix_tree([(5, 6, 7, 8), (5, 6, 9)]), CPU)
    assert rows.shapes == ((2, 4),)
    assert rows.tokens.tolist() == [0, 1, 2, 3, 0, 1, 4, 4]
    assert (rows.places.tolist(), rows.starts.tolist()) == ([0, 4, 1, 5, 2, 3, 6], [0, 2, 4, 5, 6])
    assert rows.home.tolist() == [0, 1, 2, 3, 6]


def test_a_mask_is_for_small_trees_with_much_in_common() -> None:
    def ancestors(common: int, own: int, count: int) -> torch.Tensor | None:
        return build_row_layout(
            build_prefix_tree([(1,) * common + (2 + i,) * own for i in range(count)]), CPU
        ).ancestors

    found = ancestors(3, 1, 3)
    assert found is not None
    assert found[2:].int().tolist() == [[1, 1, 1, 0, 0, 0], [1, 1, 1, 1, 0, 0], [1, 1, 1, 0, 1, 0], [1, 1, 1, 0, 0, 1]]
    assert ancestors(3, 30, 3) is None
    assert ancestors(2000, 1, 3) is None


def test_rows_of_one_block_are_of_about_one_length() -> None:
    """Of 20, 15 and 14 tokens: 15 is three quarters of 20, and 14 is not."""
    assert build_row_layout(build_prefix_tree([(1,) * 14, (2,) * 20, (3,) * 15]), CPU).shapes == ((2, 20), (1, 14))


def test_every_tensor_of_a_batch_is_on_the_device() -> None:
    meta = torch.device("meta")
    batches = (
        collate_rollouts(ROLLOUTS, meta),
        collate_rollouts(ROLLOUTS, meta, packed=True),
        collate_prefix_tree(ROLLOUTS, meta),
    )
    for batch in batches:
        parts = [batch.input_ids, batch.responses.mask, batch.targets, batch.positions]
        if batch.packing is not None:
            parts += [batch.packing.position_ids, batch.packing.boundaries]
        if batch.sharing is not None:
            rows = batch.sharing.rows
            parts += [batch.sharing.position_ids, batch.sharing.picks, rows.tokens, rows.places, rows.starts, rows.home]
        assert {part.device for part in parts} == {meta}


def test_a_shared_prompt_appears_once() -> None:
    assert group_by_shared_prompt(ROLLOUTS, 1000, copy_weight=0) == [(2, 0, 1), (4, 3), (5,), (9, 6, 7, 8)]


def test_a_part_stays_within_the_budget_unless_a_response_alone_does_not() -> None:
    parts = group_by_shared_prompt(ROLLOUTS, 10, copy_weight=0)
    assert sorted(i for part in parts for i in part) == list(range(len(ROLLOUTS)))
    assert all(len(part) == 1 or count_group_tokens(ROLLOUTS, part) <= 10 for part in parts)
    assert any(len(part) > 1 for part in parts)
    assert any(count_group_tokens(ROLLOUTS, part) > 10 for part in parts)


def test_a_part_may_have_as_many_tokens_as_the_budget() -> None:
    group = rollouts_of((5, (3, 1, 8)))
    assert group_by_shared_prompt(group, 17, copy_weight=0) == [(2, 0, 1)]
    assert group_by_shared_prompt(group, 16, copy_weight=0) == [(2, 1), (0,)]


def test_copies_of_a_prompt_and_padding_count_in_the_budget() -> None:
    """Three rows of 24 hold 29 tokens and 43 copies: 40 of the prompt, and 3 for padding."""
    group = rollouts_of((20, (4, 3, 2)))
    assert count_pass_tokens(group, [(0, 1, 2)], copy_weight=0.25) == 29 + 43 / 4
    assert group_by_shared_prompt(group, 40, copy_weight=0.25) == [(0, 1, 2)]
    assert group_by_shared_prompt(group, 39, copy_weight=0.25) == [(0, 2), (1,)]


@pytest.mark.parametrize("ranks", [1, 3])
@pytest.mark.parametrize("seed", range(8))
def test_the_rows_that_attention_builds_stay_within_the_budget(seed: int, ranks: int) -> None:
    rng = random.Random(seed)
    longest, weight = rng.choice((5, 80)), rng.uniform(0.05, 0.25)
    groups = [(rng.randint(20, 120), [rng.randint(2, longest) for _ in range(rng.randint(1, 16))]) for _ in range(12)]
    rollouts = rollouts_of(*groups)
    passes = [micro for hand in distribute_prompt_groups(rollouts, 500, ranks, weight) for micro in hand]
    assert sorted(row for micro in passes if micro.counts for row in micro.rows) == list(range(len(rollouts)))
    for micro in passes:
        batch = collate_prefix_tree([rollouts[row] for row in micro.rows], CPU)
        nodes, places = batch.input_ids.numel(), len(batch.sharing.rows.tokens)
        assert nodes + weight * (places - nodes) <= 500


def test_every_response_counts_on_one_rank_and_ranks_take_equally_many_passes() -> None:
    hands = distribute_prompt_groups(ROLLOUTS, token_budget=20, ranks=2)
    assert len({len(hand) for hand in hands}) == 1
    counted = [row for hand in hands for micro in hand if micro.counts for row in micro.rows]
    assert sorted(counted) == list(range(len(ROLLOUTS)))


def test_prompt_groups_count_their_tokens_without_padding() -> None:
    """Parts of 17 and of 5 tokens fill 22 end to end; as rows they would be 34."""
    rollouts = rollouts_of((5, (3, 1, 8)), (2, (1, 2)))
    [hand] = distribute_prompt_groups(rollouts, token_budget=22, ranks=1, copy_weight=0)
    assert [len(micro.rows) for micro in hand] == [5]


def test_no_rank_is_left_without_work_for_the_sake_of_a_prompt() -> None:
    """Two prompts with eight responses on four ranks: 1,800 tokens on two of them would leave two idle."""
    hands = distribute_prompt_groups(rollouts_of((200, (200,) * 8), (200, (200,) * 8)), 4096, ranks=4, copy_weight=0.1)
    for hand in hands:
        assert sum(len(micro.rows) for micro in hand if micro.counts) == 4


def build_family(model_type: str, **settings: object) -> PreTrainedModel:
    torch.manual_seed(0)
    config = AutoConfig.for_model(model_type, **TEXT, **EXPERTS, initializer_range=0.2, **settings)
    return AutoModelForCausalLM.from_config(config, attn_implementation="eager").eval()


@pytest.mark.parametrize("recompute", [False, True])
@pytest.mark.parametrize("model_type", [name for name, family in FAMILIES.items() if family.shares_prefixes])
def test_each_family_shares_prompts_and_keeps_its_gradient(model_type: str, recompute: bool) -> None:
    shared, plain = build_family(model_type), build_family(model_type)
    configure_attention(shared, EngineConfig(), CPU)
    assert uses_prefix_tree(shared)
    if recompute:
        enable_gradient_checkpointing(shared)
    results = []
    for model in (shared, plain):
        batch = collate_for_model(model, ROLLOUTS + ALIKE, CPU)
        logprobs = padded_scores(model, batch, 7)[0][batch.responses.mask]
        (logprobs * torch.linspace(-1, 1, len(logprobs))).sum().backward()
        results.append([logprobs, *(parameter.grad for parameter in model.parameters())])
    torch.testing.assert_close(*results, rtol=1e-3, atol=1e-4)


@pytest.mark.parametrize("model_type", ["qwen2", "qwen3", "qwen3_moe"])
def test_models_whose_attention_slides_do_not_share(model_type: str) -> None:
    model = build_family(model_type, use_sliding_window=True, max_window_layers=0)
    configure_attention(model, EngineConfig(), CPU)
    assert not uses_prefix_tree(model)


def test_without_rows_a_model_attends_to_padded_sequences_as_by_sdpa() -> None:
    """The same bits, a mask for padding on the left among what it is given."""
    model = build_model(ModelConfig(hidden_size=32, num_kv_heads=2, num_layers=2), build_character_tokenizer(), 0)
    tokens = torch.tensor([[0, 0, 3, 4, 5], [6, 7, 8, 9, 10]])
    with torch.no_grad():
        for asked in ({}, {"attention_mask": torch.tensor([[0, 0, 1, 1, 1], [1, 1, 1, 1, 1]])}):
            model.set_attn_implementation("sdpa")
            expected = model(tokens, **asked).logits
            configure_attention(model, EngineConfig(), CPU)
            assert torch.equal(model(tokens, **asked).logits, expected)
