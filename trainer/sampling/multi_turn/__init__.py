"""What happens between two turns of the model: its tool calls, the task's replies, and their tokens.

`trainer.sampling.episodes` plays whole episodes with these parts. docs/reference/turns.md is the manual.
"""
