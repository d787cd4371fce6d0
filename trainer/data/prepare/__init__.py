"""Turns data sets into problems with reference answers.

`minrl data prepare` calls it.
"""
