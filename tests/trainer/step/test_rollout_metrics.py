"""The metrics of a step's samples, and the rows that record them, from numbers worked by hand."""

import math
from collections.abc import Sequence
from dataclasses import replace

import pytest
import torch

from minrl.core import keys
from minrl.core.rollout import Group, Problem, Rollout, Scores, Verdict
from minrl.records.samples import SampleRow
from minrl.trainer.algorithm.advantage import GroupAdvantages, TokenAdvantages
from minrl.trainer.step.rollout_metrics import (
    build_sample_rows,
    compute_advantage_metrics,
    compute_entropy_and_kl,
    compute_rollout_metrics,
)

HALF = math.log(2.0)


def group(name: str, verdicts: tuple[Verdict, ...], *ids: tuple[int, ...], cut: int | None = None) -> Group:
    """`cut` is the response that ran into the limit."""
    problem = Problem(name, f"{name}=", f"answer {name}", "set", "level")
    rollouts = tuple(
        Rollout(problem, i, (1,), tokens, f"response {name}{i}", "length" if i == cut else "stop")
        for i, tokens in enumerate(ids)
    )
    return Group(problem, rollouts, verdicts)


GROUPS = [
    group("a", (Verdict.correct, Verdict.correct), (7,), (8, 9)),
    group("b", (Verdict.correct, Verdict.timed_out), (7, 7, 7), (8, 8, 8, 8), cut=1),
    group("c", (Verdict.wrong, Verdict.unparsable), (6,), (5,)),
    group("d", (Verdict.unparsable, Verdict.unparsable), (4, 4), (3, 3)),
]
CREDITS = [
    GroupAdvantages((1.0, 1.0), (0.0, 0.0), (False, False)),
    GroupAdvantages((1.0, -1.0), (1.5, -2.5), (True, True)),
    GroupAdvantages((-1.0, -1.0), (0.0, 0.0), (False, True)),
    GroupAdvantages((-1.0, -1.0), (0.0, 0.0), (False, False)),
]
TOKENS = (1, 2, 3, 4, 1, 1, 2, 2)


def scores(values: list[float] | None = None) -> Scores:
    """Response i has entropies i of T_i tokens; its first token is half as likely to the base as to the policy."""
    logprobs = [torch.full((size,), -1.0) for size in TOKENS]
    references = [line - torch.tensor([HALF] + [0.0] * (len(line) - 1)) for line in logprobs]
    entropies = [torch.full((size,), float(i)) for i, size in enumerate(TOKENS)]
    heard = None if values is None else [torch.full((size,), v) for size, v in zip(TOKENS, values, strict=True)]
    return Scores(logprobs, entropies, references, heard)


def test_every_metric_by_hand() -> None:
    entropy = (1 * 2 + 2 * 3 + 3 * 4 + 4 + 5 + 6 * 2 + 7 * 2) / 16
    assert compute_rollout_metrics(GROUPS, CREDITS, scores()) == pytest.approx(
        {
            keys.ROLLOUT_ENTROPY: entropy,
            keys.ROLLOUT_KL_K1: 8 * HALF / 16,
            keys.ROLLOUT_KL_K3: 8 * (0.5 + HALF - 1) / 16,
            keys.REWARD_MEAN: -2 / 8,
            keys.REWARD_ACCURACY: 3 / 8,
            keys.GROUP_ALL_CORRECT: 1 / 4,
            keys.GROUP_ALL_WRONG: 2 / 4,
            keys.GROUP_MIXED: 1 / 4,
            keys.GROUP_VARIED_REWARD: 1 / 4,
            keys.VERIFY_UNPARSABLE: 3 / 8,
            keys.VERIFY_TIMEOUT: 1 / 8,
            keys.RESPONSE_LENGTH_MEAN: 16 / 8,
            keys.RESPONSE_LENGTH_MAX: 4.0,
            keys.RESPONSE_LENGTH_CLIP_RATIO: 1 / 8,
            # Correct ones have 1, 2 and 3 tokens, the others 4, 1, 1, 2 and 2: in order 1, 1, 2, 2, 4, whose tenth
            # part lies at place 0.4 and nine tenths at 3.6.
            "response_length/correct/mean": 2.0,
            "response_length/correct/p10": 1.2,
            "response_length/correct/p90": 2.8,
            "response_length/wrong/mean": 2.0,
            "response_length/wrong/p10": 1.0,
            "response_length/wrong/p90": 3.2,
            keys.BATCH_KEPT: 3 / 8,
            keys.BATCH_ADVANTAGE_MAX: 1.5,
            keys.BATCH_ADVANTAGE_MIN: -2.5,
        },
        rel=1e-6,
    )


def test_a_verdict_without_responses_has_no_length_metric() -> None:
    right = [replace(each, verdicts=(Verdict.correct,) * 2) for each in GROUPS]
    found = compute_rollout_metrics(right, CREDITS, scores())
    assert found["response_length/correct/mean"] == found[keys.RESPONSE_LENGTH_MEAN]
    assert not [key for key in found if key.startswith(keys.RESPONSE_LENGTH_WRONG)]


def test_a_grading_task_has_a_mean_score() -> None:
    graded = [replace(each, scores=(0.25, 1.0)) for each in GROUPS]
    assert compute_rollout_metrics(graded, CREDITS, scores())[keys.REWARD_SCORE] == 0.625
    named = [replace(each, parts=({"judge": 0.5}, {"judge": 1.0})) for each in graded]
    assert compute_rollout_metrics(named, CREDITS, scores())["reward/score_judge"] == 0.75


def test_a_critic_has_an_explained_variance() -> None:
    """Returns 1 for the first 6 tokens and 0 for the other 10; values that are half of them explain 3/4 of that."""
    sizes = iter(TOKENS)
    worth = iter([1.0] * 3 + [0.0] * 5)
    heard = [
        replace(
            credit,
            tokens=tuple(
                TokenAdvantages(torch.zeros(size), torch.full((size,), next(worth)))
                for size in (next(sizes) for _ in credit.rewards)
            ),
        )
        for credit in CREDITS
    ]
    found = compute_advantage_metrics(heard, scores([0.5] * 3 + [0.0] * 5).values)
    assert found[keys.CRITIC_EXPLAINED_VARIANCE] == pytest.approx(0.75, rel=1e-6)


def test_token_advantages_replace_the_response_advantage_in_metrics() -> None:
    credit = GroupAdvantages(
        (1.0, -1.0), (9.0, 9.0), (True, False), tuple(TokenAdvantages(torch.tensor(x)) for x in ([0.5, -3.0], [7.0]))
    )
    found = compute_rollout_metrics(GROUPS[:1], [credit], scores())
    assert (found[keys.BATCH_ADVANTAGE_MIN], found[keys.BATCH_ADVANTAGE_MAX]) == (-3, 0.5)


def test_where_nothing_is_kept_there_is_no_advantage() -> None:
    rejected = [replace(credit, kept=(False, False)) for credit in CREDITS]
    assert not [key for key in compute_rollout_metrics(GROUPS, rejected, scores()) if "advantage" in key]


def test_returns_that_do_not_vary_leave_the_explained_variance_out() -> None:
    heard = [
        replace(credit, tokens=(TokenAdvantages(torch.zeros(1), torch.ones(1)),) * len(credit.rewards))
        for credit in CREDITS
    ]
    lines = [torch.zeros(1)] * 8
    assert keys.CRITIC_EXPLAINED_VARIANCE not in compute_advantage_metrics(heard, lines)


def test_divergence_is_over_the_chosen_rows_alone() -> None:
    found = compute_entropy_and_kl(scores(), [1, 4])
    assert found.entropy == pytest.approx((1 * 2 + 4 * 1) / 3)
    assert found.kl_k1 == pytest.approx(2 * HALF / 3)
    assert found.kl_k3 == pytest.approx(2 * (0.5 + HALF - 1) / 3)


def test_divergence_is_added_up_in_float64() -> None:
    """In float32 the small ones would be lost beside the first."""
    line = torch.tensor([2.0**25] + [1.0] * 7)
    assert compute_entropy_and_kl(Scores([line], [line], [line])).entropy == (2.0**25 + 7) / 8


def test_a_sample_row_has_the_response_its_verdict_and_its_advantage() -> None:
    graded = [GROUPS[1], replace(GROUPS[2], scores=(0.25, 0.5), parts=({"judge": 0.25}, {"judge": 0.5}))]
    lines = [torch.full((len(r.response_ids),), -float(i)) for i, r in enumerate(r for g in graded for r in g.rollouts)]

    def read(ids: Sequence[int]) -> tuple[str, ...]:
        return tuple(map(str, ids))

    rows = build_sample_rows(3, graded, CREDITS[1:3], Scores(lines, [line * -0.5 for line in lines], lines), read)
    assert rows[1] == SampleRow(
        step=3,
        problem_id="b",
        sample_index=1,
        prompt="b=",
        response="response b1",
        answer="answer b",
        verdict="timed_out",
        score=None,
        reward=-1.0,
        advantage=-2.5,
        kept=True,
        token_ids=(8, 8, 8, 8),
        logprobs=(-1.0,) * 4,
        entropies=(0.5,) * 4,
        finish_reason="length",
        pieces=("8",) * 4,
        ref_logprobs=(-1.0,) * 4,
    )
    assert [(row.problem_id, row.sample_index, row.finish_reason) for row in rows] == [
        *(("b", 0, "stop"), ("b", 1, "length")),
        *(("c", 0, "stop"), ("c", 1, "stop")),
    ]
    assert [row.advantage for row in rows] == [1.5, -2.5, None, 0.0], "none where the algorithm rejected it"
    assert [row.score for row in rows] == [None, None, 0.25, 0.5]
    assert [row.parts for row in rows] == [{}, {}, {"judge": 0.25}, {"judge": 0.5}]
    assert [row.logprobs for row in rows] == [(0.0,) * 3, (-1.0,) * 4, (-2.0,), (-3.0,)]


def test_problems_weigh_the_same_in_groups_of_different_sizes() -> None:
    groups = [group("a", (Verdict.correct,), (7,)), group("b", (Verdict.wrong,) * 3, (4, 4), (5, 5, 5), (6, 6, 6, 6))]
    advantages = [GroupAdvantages((1.0,), (0.0,), (False,)), GroupAdvantages((-1.0,) * 3, (0.0,) * 3, (False,) * 3)]
    metrics = compute_rollout_metrics(groups, advantages, scores().of_rows(range(4)))
    assert metrics[keys.REWARD_ACCURACY] == 0.5
    assert metrics[keys.RESPONSE_LENGTH_MEAN] == (1 + 3) / 2
