# The built-in sampler, for Llama, Qwen2 and Qwen3 models; other models use transformers.
backend: native
