"""`minrl sweep --rehearse`: finds in minutes what would end a trial after hours. `run.py` is the place to start."""
