"""Computes the recorded updates of an audit again, with minrl's trainer and the settings that the audit has printed."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from pathlib import Path

import torch

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.extras.audit.model import get_initial_weights, write_probe_model
from minrl.extras.audit.recording import ProbeRecording, RecordedResponse
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import load_policy

PROBLEM = Problem("", "", "", "", "")


def largest_error(recording: ProbeRecording, settings: Sequence[str]) -> float:
    """The largest distance between both gradients of an update, as a share of the recorded one's norm.

    The trainer must train all weights, without adapters, and each update must take its responses from one batch.
    """
    config = compose(list(settings))
    engine = _engine(config)
    errors: list[float] = []
    for version, recorded in enumerate(recording.updates):
        trained = {use.sampled for use in recording.uses if use.row.backward.version == version}
        [(batch, sampler)] = {(each.batch, each.version) for each in trained}
        members = [each for each in recording.sampled if each.batch == batch]
        groups = _groups(recording, members)
        credits = compute_advantages(groups, config.algorithm, seed=0)
        rollouts = [rollout for group in groups for rollout in group.rollouts]
        advantages = [advantage for credit in credits for advantage in credit.advantages]
        places = [place for place, each in enumerate(members) if each in trained]
        samples = tuple(TrainingSample(place, rollouts[place], advantages[place], None) for place in places)
        mini = MiniBatch(samples, tuple(len(members[place].tokens) for place in places))

        _set_version(engine, recording, sampler)
        scores = engine.score(rollouts)
        _set_version(engine, recording, version)
        found = engine.gradient(mini, scores, config.algorithm)

        gradient = torch.cat([found[f"model.{name}"].flatten() for name in recording.parameters])
        errors.append(((gradient - recorded).norm() / recorded.norm()).item())
    return max(errors)


def _engine(config: TrialConfig) -> TorchEngine:
    with tempfile.TemporaryDirectory() as parent:
        write_probe_model(folder := Path(parent, "model"))
        policy, reference = (load_policy(folder, torch.float32) for _ in range(2))
    length, temperature = config.rollout.max_response_length, config.rollout.temperature
    return TorchEngine(policy, reference, config.engine, config.optim, length, torch.device("cpu"), None, temperature)


def _set_version(engine: TorchEngine, recording: ProbeRecording, version: int) -> None:
    weights = {f"model.{name}": weight for name, weight in recording.weights[version].items()}
    engine.set_trained_weights({**weights, "lm_head.weight": get_initial_weights()["head"]})


def _groups(recording: ProbeRecording, members: Sequence[RecordedResponse]) -> list[Group]:
    """A response that was never trained on has no recorded prompt, and needs none."""
    prompts = {use.sampled: tuple(use.prompt) for use in recording.uses}
    groups = []
    for number in dict.fromkeys(each.group for each in members):
        own = [each for each in members if each.group == number]
        rollouts = [Rollout(PROBLEM, 0, prompts.get(each, (0,)), tuple(each.tokens), "", "stop") for each in own]
        verdicts = [Verdict.correct if each.is_correct else Verdict.wrong for each in own]
        groups.append(Group(PROBLEM, tuple(rollouts), tuple(verdicts)))
    return groups
