# Qwen2.5-Math-1.5B.
path: Qwen/Qwen2.5-Math-1.5B
architecture: qwen2
