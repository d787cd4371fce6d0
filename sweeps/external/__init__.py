"""Runs other trainers than minrl's as trials.

May import: common, `trainer.config`, `trainer.record`, `trainer.tracking`, training loop, `analysis.imports`, plans.
"""
