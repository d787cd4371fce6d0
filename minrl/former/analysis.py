"""Installed as the module `analysis`, which is how earlier releases named `minrl.analysis`."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
