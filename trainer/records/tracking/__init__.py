"""Writes to MLflow, and repairs what it lacks."""
