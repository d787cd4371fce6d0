"""Installed as the module `trainer`, which is how earlier releases named `minrl.trainer`."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
