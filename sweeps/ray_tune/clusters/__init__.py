"""Checks the nodes of a Ray cluster, and runs sweeps there."""
