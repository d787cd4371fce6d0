"""Runs other trainers than minrl's as trials."""
