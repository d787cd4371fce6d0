"""Grades responses, with the answer checker or with reward functions."""
