"""Estimates memory, operations and time from a configuration."""
