"""Compares variants: the one estimator behind all tables, figures and verdicts."""
