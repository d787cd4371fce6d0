"""Reads, checks, changes and writes sweep files."""
