"""Analyses runs: reads what trials logged, draws figures, compares variants, and tests claims."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
