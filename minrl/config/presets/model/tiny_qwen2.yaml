# A toy Qwen2 with 0.2 M parameters.
architecture: qwen2
hidden_size: 64
intermediate_size: 256
num_layers: 3
num_heads: 4
max_positions: 256
base_seed: 0
# The loss is near 0.3 for a model that can only do sums without a carry, and near 0 for one without mistakes. At 0.12,
# two in three sums of two numbers are right, and one in three sums of four.
base: {skill_steps: 600, skill_loss: 0.12, habit_steps: 60, direct_share: 0.6, batch_size: 32, lr: 0.012, warmup_steps: 10, threads: 1}
