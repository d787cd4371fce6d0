"""Compares variants. Every table, figure and verdict gets its differences from here.

Start with `comparisons`. The package also ranks variants, tests the requirements of the gate, suggests the next runs,
saves baselines, and resolves the names of variants and metrics that users type.
"""
