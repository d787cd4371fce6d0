"""Searches the best settings for each variant of a sweep. The search is itself an ordinary sweep over a grid."""
