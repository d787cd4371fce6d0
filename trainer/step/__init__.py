"""The parts of one training step: sampling, grading, scoring and metrics."""
