"""Compares minrl with TRL's GRPOTrainer, on the same model files, prompts, rewards and updates.

`work` describes a step. `ours` and `theirs` do it in separate processes, and `turns` lets them alternate. `check`
verifies that an update is the same in both. `study` describes a whole study, and `their_study` runs it with TRL.
"""
