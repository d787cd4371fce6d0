"""The folder of a trial: metrics, samples, checkpoints, its id and environment."""
