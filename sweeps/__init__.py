"""Runs many trials, from a sweep file to finished runs."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
