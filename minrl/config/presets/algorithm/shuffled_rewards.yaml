# Control: GRPO's advantages, shuffled within each group.
advantage: trainer.algorithm.methods.shuffled_rewards:advantages
