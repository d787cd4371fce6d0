"""Shows where the trials of a sweep stand, and how long they take."""
