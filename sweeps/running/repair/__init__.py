"""Finds damaged files, and deals with what earlier runs have left."""
