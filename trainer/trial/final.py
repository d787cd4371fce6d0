"""Ends a trial: saves its policies, and evaluates them with more responses than during training.

`minrl reevaluate` with the same size samples the same responses later, from the saved policies.
"""

from __future__ import annotations

import shutil
import time
from dataclasses import replace

from transformers import PreTrainedTokenizerBase

from minrl.core import keys
from minrl.core.allocator import give_back
from minrl.core.seeds import derive
from minrl.trainer.config.sampling import problems_in_a_call
from minrl.trainer.evaluation.final import Averaged, final_seed, keep_final
from minrl.trainer.evaluation.size import Size, final_size
from minrl.trainer.generators.evaluating import evaluating
from minrl.trainer.parts import Parts
from minrl.trainer.record.directory import AVERAGED_POLICY, TrialRecord
from minrl.trainer.record.reevaluation import asked, final_metrics
from minrl.trainer.rollout import Group
from minrl.trainer.tasks.sample import evaluated, fixed_sample
from minrl.trainer.tasks.verify import TrainerState, verify
from minrl.trainer.tracking.background import BackgroundMirror
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.checkpoints import Saver


def finish_policies(
    parts: Parts,
    record: TrialRecord,
    step: int,
    average: WeightAverage,
    saver: Saver,
    mirror: BackgroundMirror | None,
    tokenizer: PreTrainedTokenizerBase,
) -> None:
    """Saves the policy after `step` and the averaged one, and evaluates both as `evaluation.final_k` sets.

    Afterwards the engine has the averaged weights, so it must take no more steps. Nothing is evaluated if the trial has
    this evaluation already, because it was killed afterwards.
    """
    size = final_size(parts.config)
    power = average.power if average.exists else None
    if size is not None and (asked(record), final_metrics(record).get(keys.AVERAGE_POWER)) == (size.plain(), power):
        size = None
    saver.policy(record.path / "policy")
    groups, seconds = _evaluate(parts, size, tokenizer)
    averaged = None
    if power is None:
        shutil.rmtree(record.path / AVERAGED_POLICY, ignore_errors=True)  # from an earlier end of this trial
    else:
        parts.engine.set_trained_weights(parts.engine.average())
        parts.generator.load_weights(parts.engine.weights())
        saver.policy(record.path / AVERAGED_POLICY)
        others, more = _evaluate(parts, size, tokenizer)
        averaged, seconds = Averaged(others, power), seconds + more
    if size is None:
        return
    line = keep_final(record, step, groups, size, seconds, averaged)
    if mirror is not None:
        mirror.log(line)
        mirror.log_artifacts(record.final_files())


def _evaluate(parts: Parts, size: Size | None, tokenizer: PreTrainedTokenizerBase) -> tuple[list[Group], float]:
    """The verified groups of the sampler's present weights, and their seconds. Empty without a `size`."""
    if size is None:
        return [], 0.0
    give_back()
    begun = time.perf_counter()
    problems = fixed_sample(evaluated(parts.task, parts.config.evaluation.tuning), size.problems)
    seed = derive(final_seed(parts.config.seed), "evaluate", 0)
    sampler = evaluating(parts.generator, parts.config, tokenizer)
    groups: list[Group] = []
    at_once = problems_in_a_call(parts.config, size.k)
    for start in range(0, len(problems), at_once):
        sampled = sampler.sample(problems[start : start + at_once], size.k, seed)
        verified = verify(parts.task, sampled, parts.config.task, TrainerState.at_end(parts.config))
        groups += (replace(group, rollouts=()) for group in verified)  # texts and tokens can take gigabytes
    return groups, time.perf_counter() - begun
