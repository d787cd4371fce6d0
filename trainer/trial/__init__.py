"""Checks, builds and runs a trial. Start with `run.py`."""
