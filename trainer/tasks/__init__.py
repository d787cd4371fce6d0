"""The built-in tasks. Trial ids contain the names of these modules, so they never move."""
