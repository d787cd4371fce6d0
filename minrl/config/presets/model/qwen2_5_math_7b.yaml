# Qwen2.5-Math-7B.
path: Qwen/Qwen2.5-Math-7B
architecture: qwen2
