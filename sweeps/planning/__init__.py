"""Turns a sweep file into trials: their settings and data, their states, and what they will cost."""
