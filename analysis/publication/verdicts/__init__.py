"""Writes the verdicts of claims for the terminal, as pages, and as files. `analysis.claims` decides them."""
