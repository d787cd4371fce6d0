"""Reads claims files, tests their claims on runs, and puts the verdicts into words.

Start with `evaluate`. The package also works out which runs would decide an open claim. The differences come from
`analysis.compare`, and `analysis.publication` writes the files and pages.
"""
