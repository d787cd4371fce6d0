"""Commands for sweeps and clusters.

May import: common, `trainer.config`, `trainer.forecast`, `trainer.record`, `trainer.appraisal`, `trainer.cli`,
`analysis.runs`, plans, `external`, `running`, `progress`, `workers`, `clusters`, `repair`, reevaluation, submission,
`tuning`.
"""
