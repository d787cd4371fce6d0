"""Installed as the module `sweeps`, which is how earlier releases named `minrl.sweeps`."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
