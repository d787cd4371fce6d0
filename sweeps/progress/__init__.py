"""Shows the states of a sweep's trials, and the remaining time."""
