"""Finds out what goes into a trial's records: its recipe, origin and environment, and its checkpoints."""
