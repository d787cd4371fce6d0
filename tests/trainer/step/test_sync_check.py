"""The canary by numbers worked by hand; with a real generator it is tested in test_vllm_sampler.py."""

import math
from dataclasses import asdict, replace
from pathlib import Path

import pytest
import torch
from torch.distributions import Categorical

from minrl.core import keys
from minrl.core.errors import SyncError
from minrl.core.rollout import Problem, Rollout, Scores
from minrl.trainer.recording.checkpoint import TrialProgress, load_latest_checkpoint, save_checkpoint
from minrl.trainer.step.sync_check import check_sampler_sync

PROBLEM = Problem("p", "1+1=", "2", "set", "level")
EMPTY = Rollout(PROBLEM, 0, (1,), (), "", "stop")


def samples(*by_generator: tuple[float, ...]) -> list[Rollout]:
    return [replace(EMPTY, response_ids=(7,) * len(line), logprobs=line) for line in by_generator]


def scores(*by_engine: tuple[float, ...]) -> Scores:
    lines = [torch.tensor(line) for line in by_engine]
    return Scores(lines, lines, lines)


def off_by(difference: float) -> tuple[list[Rollout], Scores]:
    return samples((-1.0, -2.0)), scores((-1.0 + difference, -2.0 - difference))


def test_mean_and_maximum_are_over_all_tokens() -> None:
    found = check_sampler_sync(
        samples((-1.0, -2.0, -0.5), (-3.0,)), scores((-1.0, -2.00004, -0.5), (-2.99996,)), TrialProgress(sync_floor=0.0)
    )
    assert found == {
        keys.SYNC_LOGPROB_DIFF_MEAN: pytest.approx(2e-5, rel=0.02),
        keys.SYNC_LOGPROB_DIFF_MAX: pytest.approx(4e-5, rel=0.02),
    }


def test_the_first_samples_set_the_floor_and_later_ones_keep_it() -> None:
    progress = TrialProgress()
    check_sampler_sync(*off_by(0.01), progress)
    assert progress.sync_floor == pytest.approx(0.01, rel=1e-4)
    check_sampler_sync(*off_by(0.02), progress)
    assert progress.sync_floor == pytest.approx(0.01, rel=1e-4)


@pytest.mark.parametrize(("floor", "bound"), [(1e-7, 2**-7), (0.01, 0.05)])
def test_bfloat16_may_round_even_if_the_first_samples_agreed(floor: float, bound: float) -> None:
    likely = samples((-0.01,))
    check_sampler_sync(likely, scores((-0.01 - 0.9 * bound,)), TrialProgress(sync_floor=floor), torch.bfloat16)
    with pytest.raises(SyncError):
        check_sampler_sync(likely, scores((-0.01 - 1.1 * bound,)), TrialProgress(sync_floor=floor), torch.bfloat16)


def rounded(entropy: float, noise: float = 0.0) -> tuple[list[Rollout], Scores]:
    """Tokens of this mean entropy. Both sides round logits near 20, as real models have them, after a small error.

    noise: how far the sampler's logits are off besides, as with stale weights.
    """
    draw = torch.Generator().manual_seed(0)
    plain = torch.randn(2000, 300, generator=draw).double()
    plain -= plain.amax(-1, keepdim=True)
    scale = min(torch.logspace(0, 2, 60), key=lambda it: abs(Categorical(logits=plain * it).entropy().mean() - entropy))
    sampler, engine = (
        (plain * scale + 20 + size * torch.randn(plain.shape, generator=draw)).bfloat16().float().log_softmax(-1)
        for size in (0.04 + noise, 0.04)
    )
    tokens = torch.multinomial(sampler.exp(), 1, generator=draw)
    return samples(tuple(sampler.gather(1, tokens)[:, 0].tolist())), scores(engine.gather(1, tokens)[:, 0].tolist())


def test_in_bfloat16_entropy_may_rise_and_stale_weights_are_still_caught() -> None:
    progress = TrialProgress()
    means = [
        check_sampler_sync(*rounded(it), progress, torch.bfloat16)[keys.SYNC_LOGPROB_DIFF_MEAN]
        for it in (0.2, 1.0, 2.0, 3.0)
    ]
    assert means[-1] > 5 * means[0]
    for entropy in (0.2, 2.0):
        with pytest.raises(SyncError):
            check_sampler_sync(*rounded(entropy, noise=0.4), progress, torch.bfloat16)


@pytest.mark.parametrize(("floor", "bound"), [(1e-7, 1e-4), (0.0, 1e-4), (0.01, 0.05)])
def test_the_check_fails_above_the_tolerance_or_five_floors(floor: float, bound: float) -> None:
    check_sampler_sync(*off_by(0.9 * bound), TrialProgress(sync_floor=floor))
    with pytest.raises(SyncError, match="it does not sample from the trained weights"):
        check_sampler_sync(*off_by(1.1 * bound), TrialProgress(sync_floor=floor))


def test_a_difference_equal_to_the_bound_passes() -> None:
    floor = 2**-7  # five of which float32 holds exactly
    check_sampler_sync(samples((-1.0 - 5 * floor,)), scores((-1.0,)), TrialProgress(sync_floor=floor))


def test_a_base_on_which_the_two_disagree_beyond_rounding_is_rejected_at_once() -> None:
    with pytest.raises(SyncError, match="computes another model than the engine"):
        check_sampler_sync(*off_by(0.2), TrialProgress())


@pytest.mark.parametrize("broken", [math.nan, -math.inf])
def test_nan_logprobs_fail_the_check(broken: float) -> None:
    with pytest.raises(SyncError):
        check_sampler_sync(samples((broken,)), scores((-1.0,)), TrialProgress(sync_floor=0.0))


def test_a_sampler_without_logprobs_is_not_compared() -> None:
    progress = TrialProgress()
    assert check_sampler_sync([replace(EMPTY, response_ids=(7,))], scores((-1.0,)), progress) == {}
    assert progress.sync_floor is None


def test_only_rows_that_the_engine_scored_are_compared() -> None:
    drawn = samples((-1.0,), (-2.0,), (-3.0,))
    found = check_sampler_sync(
        drawn, replace(scores((-1.00002,), (-2.0,), (-3.0,)), from_sampler=frozenset({1, 2})), TrialProgress()
    )
    assert found[keys.SYNC_LOGPROB_DIFF_MEAN] == pytest.approx(2e-5, rel=0.02), "not a third of it"
    with pytest.raises(SyncError):
        check_sampler_sync(
            drawn, replace(scores((-1.5,), (-2.0,), (-3.0,)), from_sampler=frozenset({1, 2})), TrialProgress()
        )


def test_the_floor_survives_a_checkpoint(tmp_path: Path) -> None:
    save_checkpoint(tmp_path, TrialProgress(step=3, sync_floor=0.01), {})
    loaded = load_latest_checkpoint(tmp_path)
    assert loaded is not None
    assert asdict(loaded[0]) == asdict(TrialProgress(step=3, sync_floor=0.01))
