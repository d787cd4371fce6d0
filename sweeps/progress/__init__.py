"""Shows where the trials of a sweep stand, and how long they take.

May import: common, `trainer.config`, `trainer.forecast`, `trainer.record`, `trainer.tracking`, training loop,
`trainer.cli`, `analysis.runs`, `analysis.measures`, plans, `running`.
"""
