"""What surrounds the steps of a trial: checks before it, evaluations, checkpoints, and its end."""
