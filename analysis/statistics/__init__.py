"""Tests, intervals and estimators on plain arrays."""
