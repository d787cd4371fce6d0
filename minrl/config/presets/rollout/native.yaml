# The built-in sampler, for Llama and Qwen2 models; other models use transformers.
backend: native
