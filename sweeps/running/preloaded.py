"""Loads what trials need. Ray imports this module in processes that wait for a trial (`sweeps.running.connection`)."""

from __future__ import annotations

from contextlib import suppress

with suppress(Exception):  # the trial fails with the same error, and reports it
    from minrl.sweeps.running.job import load_trainer

    load_trainer()
