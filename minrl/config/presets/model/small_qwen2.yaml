# A toy Qwen2 with 34 M parameters. Not tested yet: check with `minrl base` that it solves some problems.
architecture: qwen2
hidden_size: 512
intermediate_size: 2048
num_layers: 8
num_heads: 8
max_positions: 256
initializer_range: 0.03
base_seed: 0
base: {skill_steps: 3000, skill_loss: 0.12, habit_steps: 200, direct_share: 0.6, batch_size: 256, lr: 0.001, warmup_steps: 100, threads: 4}
