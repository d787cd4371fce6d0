# vLLM in the trial's process, on a GPU.
backend: vllm
