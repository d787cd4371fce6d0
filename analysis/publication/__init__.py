"""Writes a comparison for a paper or a pull request: a table, a paragraph on the methods, and a summary."""
