"""Shows a trial in the terminal: its progress, and its estimated needs."""
