"""The functions and classes that `minrl` offers to Python, and that commands call."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
