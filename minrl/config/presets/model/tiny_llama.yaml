# A toy Llama with 0.2 M parameters.
defaults: [tiny_qwen2, _self_]
architecture: llama
