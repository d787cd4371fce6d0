"""Runs many trials, from a sweep file to finished runs."""

from minrl.core.clone_check import check_package_links
from minrl.core.moved import keep_former_names

check_package_links()
keep_former_names(__name__)
