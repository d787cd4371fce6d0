"""Installed as the module `dashboards`, which is how earlier releases named `minrl.dashboards`."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
