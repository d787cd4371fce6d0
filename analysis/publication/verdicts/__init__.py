"""Writes verdicts for the terminal, as a page, and as files."""
