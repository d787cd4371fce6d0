"""Records a trial's report on its reward functions, so that the command that runs the trial can print it."""

from __future__ import annotations

from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.rewards.report import RewardReport
from minrl.trainer.step.effect_tracking import EffectTracker


def record_reward_report(record: TrialRecord, effects: EffectTracker, report: RewardReport) -> None:
    for line in report.warnings:
        effects.warn(line)
    record.write_reward_report(report.text)
