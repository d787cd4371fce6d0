"""Claims and their verdicts.

May import: common, `trainer.config`, `statistics`, `runs`, `measures`, `compare`.
"""

from trainer import moved as moved  # makes former names of modules work
