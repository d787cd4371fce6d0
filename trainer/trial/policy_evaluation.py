"""Evaluates a running trial's policy on its held-out problems."""

from functools import partial

from minrl.config.reward_choice import describe_trained_reward
from minrl.core import keys
from minrl.core.allocator import release_memory
from minrl.core.files import write_json
from minrl.core.seeds import derive_seed
from minrl.records.samples import write_samples
from minrl.records.solve_counts import write_solve_counts
from minrl.trainer.algorithm.advantage import depends_on_verdicts
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.evaluation.during_training import (
    build_evaluation_sample_rows,
    evaluate_heldout,
    select_problems_to_score,
)
from minrl.trainer.rewards.correctness import reject_guessed_verdicts
from minrl.trainer.rewards.report import RewardReport
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.for_evaluation import make_evaluation_sampler
from minrl.trainer.step.sync_check import check_sampler_sync
from minrl.trainer.step.timer import PhaseTimer
from minrl.trainer.trial.base_models.response_cache import CachedBaseSampler
from minrl.trainer.trial.state import RunningTrial


def evaluate_policy(trial: RunningTrial, step: int) -> dict[str, float]:
    """Returns the metrics, and writes the samples and each problem's results to the trial's folder."""
    components, heldout = trial.components, trial.heldout
    timer = PhaseTimer(partial(trial.report_phase, step))
    release_memory()  # updates leave free memory in pieces, too small for an evaluation's larger tensors
    with timer("evaluate"):
        seed = derive_seed(trial.config.seed, "evaluate", step)
        seed_global_rngs(trial.config, "evaluate", step)
        sampler = make_evaluation_sampler(
            components.sampler, trial.config, select_problems_to_score(heldout, components.config)
        )
        are_episodes = isinstance(components.sampler, EpisodeSampler) and components.sampler.needs_episodes(heldout)
        if step == 0 and not are_episodes:  # an episode has state, which no cache can hold
            sampler = CachedBaseSampler(sampler, trial.config, trial.record, trial.setup.bases_dir, trial.base_id)
        on_report = None if step else partial(_record_reward_report, trial)
        result = evaluate_heldout(
            sampler,
            components.engine,
            components.task,
            heldout,
            seed,
            components.config,
            step,
            trial.tokenizer,
            on_report,
        )
    confirm_custom_results()
    if step == 0:  # before the first update; each step checks its own responses
        reject_guessed_verdicts(result.groups, trial.config.algorithm)
    rollouts = [rollout for group in result.scored for rollout in group.rollouts]
    # Also after the last update. The first call sets the floor.
    check_sampler_sync(rollouts, result.scores, trial.progress, components.dtype)
    rows = build_evaluation_sample_rows(step, result, trial.config, trial.tokenizer)
    write_samples(trial.record.path / "samples" / f"step_{step}.parquet", rows)
    write_json(trial.record.path / "eval" / f"step_{step}.json", result.metrics)
    write_solve_counts(trial.record.path / "eval" / f"step_{step}.parquet", result.groups)
    return {**result.metrics, keys.timing_key("evaluate"): timer.total}


def _record_reward_report(trial: RunningTrial, report: RewardReport) -> None:
    """The command that runs the trial prints it from the trial's folder."""
    for line in report.warnings:
        trial.components.effects.warn(line)
    text = report.text if depends_on_verdicts(trial.config.algorithm) else report.text_for_scores
    heading, _, table = text.partition("\n")
    trained = describe_trained_reward(trial.config.algorithm)
    trial.record.write_reward_report(f"{heading}\ntrains on {trained}\n{table}")
