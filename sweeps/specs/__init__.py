"""Built-in sweep files, and the scripts that some of them run.

May import: common, `trainer.config`, `trainer.policy`, `trainer.tasks`, `trainer.record`, `trainer.generators`,
`trainer.appraisal`, `trainer.bases`, plans.
"""
