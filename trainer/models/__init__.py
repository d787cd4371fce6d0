"""The model and its tokens: loading, attention, prompts, packing, log-probabilities."""
