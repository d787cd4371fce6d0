"""The preset `data` of the task for data files: the rows as they are, as reward functions of other trainers expect."""

from functools import partialmethod

from minrl.trainer.tasks.math import MathTask


class DataTask(MathTask):
    """Only other defaults: no instruction, and the rows keep their white space, their repeats and their order."""

    keeps_rows = True
    heldout_is_mixed = False

    __init__ = partialmethod(MathTask.__init__, instruction="", chat=None)
