"""Decides which rows of a data set are used. `minrl data prepare` and files that are given directly share this code."""
