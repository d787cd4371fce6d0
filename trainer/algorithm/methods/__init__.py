"""Recent methods as custom functions: copy a file, change it, and name yours in `algorithm.loss` or `.advantage`.

The docstring of each function begins with its formula for one token or response, which the manual shows.
"""
