"""Tests claims on runs."""
