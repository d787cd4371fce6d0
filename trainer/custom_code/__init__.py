"""Finds, loads, hashes and calls the user's code: tasks, tools, rewards, losses and step functions."""
