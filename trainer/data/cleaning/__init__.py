"""Decides which rows of a dataset are used. `minrl data prepare` and files that are given directly share this code."""
