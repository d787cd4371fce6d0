# vLLM in the trial's process, on a GPU. `rollout.sleep=true` frees its GPU memory during training.
backend: vllm
