"""What happens between two turns of the model: its tool calls, the task's replies, and their tokens.

`trainer.sampling.episodes` plays whole episodes with these parts. docs/reference/turns.md is the manual.

Sampling, scoring and fine-tuning all begin an episode with `context.start_episodes`. A first observation is a part of
`Rollout.prompt_ids`, but not of the problem. An episode keeps one thread until grading closes it.
"""
