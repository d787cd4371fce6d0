"""Turns datasets into problems with reference answers.

`minrl data prepare` calls it.
"""
