"""Runs a trial in its process, and does what comes before and after a sweep. Workers use this without Ray."""
