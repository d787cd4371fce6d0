# Qwen2.5-0.5B-Instruct from the Hugging Face Hub.
path: Qwen/Qwen2.5-0.5B-Instruct
architecture: qwen2
