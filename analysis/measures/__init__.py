"""Turns runs, or pairs of runs, into numbers."""
