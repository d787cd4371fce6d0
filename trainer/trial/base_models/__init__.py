"""Finds or trains the base model of a trial."""
