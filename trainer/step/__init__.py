"""The parts of one training step: sampling, checking and measuring responses."""
